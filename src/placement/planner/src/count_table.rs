//! A table of counts that is disabled when it would be too large. It only speeds up or improves the choice among moves
//! that are valid without it.

/// Maximum number of cells, at four bytes each.
const CELLS_MAX: usize = 1 << 25;

/// Counts by row and column.
#[derive(Debug)]
pub(super) struct CountTable {
    cells: Vec<u32>,
    columns: usize,
}

impl CountTable {
    /// Creates a zeroed table, or a disabled one if it would be too large.
    pub(super) fn new(rows: usize, columns: usize) -> CountTable {
        let cells = rows.saturating_mul(columns);
        let cells = if cells > CELLS_MAX { 0 } else { cells };
        CountTable {
            cells: vec![0; cells],
            columns,
        }
    }

    /// The count; `None` if the table is disabled.
    pub(super) fn get(&self, row: usize, column: usize) -> Option<u32> {
        self.cells.get(row * self.columns + column).copied()
    }

    /// Increments a count if `more`, else decrements it.
    pub(super) fn add(&mut self, row: usize, column: usize, more: bool) {
        if let Some(cell) = self.cells.get_mut(row * self.columns + column) {
            *cell = if more { *cell + 1 } else { *cell - 1 };
        }
    }
}
