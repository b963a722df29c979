//! The block cache. Both databases share it, so that one setting bounds its memory.

#[derive(Clone)]
pub(crate) struct Cache {
    pub(super) blocks: rocksdb::Cache,
    capacity_bytes: usize,
}

pub(crate) fn block_cache(capacity_bytes: usize) -> Cache {
    Cache {
        blocks: rocksdb::Cache::new_lru_cache(capacity_bytes),
        capacity_bytes,
    }
}

impl Cache {
    /// Evicts every entry that is not in use.
    pub(super) fn clear(&self) {
        let mut blocks = self.blocks.clone();
        blocks.set_capacity(0);
        blocks.set_capacity(self.capacity_bytes);
    }
}
