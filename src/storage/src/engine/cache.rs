//! The block cache, which both databases share so that one setting bounds its memory, and their limit on open files.

/// The log, the state, and a state that is being received.
const DATABASES: usize = 3;

#[derive(Clone)]
pub(crate) struct Cache {
    pub(super) blocks: rocksdb::Cache,
    capacity_bytes: usize,
    /// How many table and blob files each database keeps open; `None`: all.
    pub(super) open_files_max: Option<i32>,
}

pub(crate) fn block_cache(capacity_bytes: usize) -> Cache {
    Cache {
        blocks: rocksdb::Cache::new_lru_cache(capacity_bytes),
        capacity_bytes,
        open_files_max: None,
    }
}

impl Cache {
    /// Divides a number of file descriptors among the databases.
    pub(crate) fn with_open_files_max(self, total: Option<usize>) -> Cache {
        let open_files_max = total.and_then(|total| i32::try_from(total / DATABASES).ok());
        Cache {
            open_files_max,
            ..self
        }
    }

    /// Evicts every entry that is not in use.
    pub(super) fn clear(&self) {
        let mut blocks = self.blocks.clone();
        blocks.set_capacity(0);
        blocks.set_capacity(self.capacity_bytes);
    }
}
