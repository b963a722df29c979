//! The read interface shared by snapshots and by batches with uncommitted writes. State machines read only through this
//! trait.

use crate::{Cursor, Result};
use bytes::Bytes;

/// A column family: a named, separately ordered set of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Family(pub &'static str);

impl Family {
    /// The column family for large values that are written once, under ascending keys. Declare it like any other.
    ///
    /// It is RocksDB's default column family, which every database has, and a snapshot omits it while it is empty. A
    /// program that does not declare it can therefore open the state and install its snapshots until it holds a row.
    pub const LARGE_VALUES: Family = Family("default");
}

/// Direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// From the lowest key up.
    Forward,
    /// From the highest key down.
    Reverse,
}

/// Read access to a [`View`](crate::View) or an [`ApplyBatch`](crate::ApplyBatch).
///
/// # Panics
/// Every method panics if `family` was not declared when the store was opened.
pub trait Read {
    /// The value at `key`, or `None`.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// The values at `keys`, in the same order. A [`View`](crate::View) shares the work for keys that are close.
    fn get_many(&self, family: Family, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(family, key)).collect()
    }

    /// Whether `key` has a value. Exact, never a bloom-filter hint.
    fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        Ok(self.get(family, key)?.is_some())
    }

    /// Returns a cursor over `start..end` (unbounded if `end` is `None`), positioned on the first record in `order`.
    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>>;

    /// Computes a value from the state. An immutable view may cache one such value, so `derive` must depend on nothing
    /// but the state.
    fn derived<T, F>(&self, derive: F) -> Result<T>
    where
        Self: Sized,
        T: Clone + Send + Sync + 'static,
        F: FnOnce(&Self) -> Result<T>,
    {
        derive(self)
    }
}
