//! Point-in-time views of the state. All readers between two commits share one engine snapshot, because creating and
//! releasing one costs more than reading a key.

use crate::engine::{Engine, EngineView};
use crate::{Cursor, Family, Order, Read, Result};
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

self_cell::self_cell!(
    pub(super) struct OwnedView {
        owner: Arc<Engine>,
        #[covariant]
        dependent: EngineView,
    }
);

impl OwnedView {
    pub(super) fn take(engine: Arc<Engine>) -> OwnedView {
        OwnedView::new(engine, |engine| engine.view())
    }

    pub(super) fn bulk(engine: Arc<Engine>) -> OwnedView {
        OwnedView::new(engine, |engine| engine.bulk_view())
    }
}

/// A consistent snapshot of the state. It stays valid when another member's snapshot replaces the state.
#[derive(Clone)]
pub struct View(Arc<SharedView>);

struct SharedView {
    /// Number of commits just before the snapshot was taken. The snapshot may include later ones.
    changes: u64,
    state: OwnedView,
    derived: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Caches the snapshot that readers share until the next commit.
#[derive(Default)]
pub(super) struct ViewCache {
    /// Number of commits. Incremented after a commit is visible and before it is acknowledged.
    changes: AtomicU64,
    cached: ArcSwapOption<SharedView>,
}

impl ViewCache {
    /// A view with every change that was counted before the call.
    pub(super) fn view(&self, engine: impl FnOnce() -> Arc<Engine>) -> View {
        let changes = self.changes.load(Ordering::Acquire);
        if let Some(cached) = self.cached.load().as_ref()
            && cached.changes == changes
        {
            return View(Arc::clone(cached));
        }
        let cached = Arc::new(SharedView {
            changes,
            state: OwnedView::take(engine()),
            derived: OnceLock::new(),
        });
        self.cached.store(Some(Arc::clone(&cached)));
        View(cached)
    }

    /// Drops the shared snapshot before a commit makes it stale, so that it does not pin deleted data.
    pub(super) fn release(&self) {
        self.cached.store(None);
    }

    /// Counts a commit that has become visible.
    pub(super) fn changed(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }
}

impl Read for View {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.state.borrow_dependent().get(family, key)
    }

    fn get_many(&self, family: Family, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.0.state.borrow_dependent().get_many(family, keys)
    }

    fn exists(&self, family: Family, key: &[u8]) -> Result<bool> {
        self.0.state.borrow_dependent().exists(family, key)
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        let state = self.0.state.borrow_dependent();
        state.scan(family, start, end, order)
    }

    fn derived<T, F>(&self, derive: F) -> Result<T>
    where
        T: Clone + Send + Sync + 'static,
        F: FnOnce(&Self) -> Result<T>,
    {
        if let Some(known) = self.0.derived.get().and_then(|known| known.downcast_ref()) {
            return Ok(T::clone(known));
        }
        let value = derive(self)?;
        // Another reader may have cached a value first, possibly of another type.
        let _ = self.0.derived.set(Box::new(value.clone()));
        Ok(value)
    }
}
