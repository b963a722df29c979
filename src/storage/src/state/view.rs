//! What readers see: the state as of one moment. All who read between two changes share one snapshot of it,
//! because taking and dropping one costs more than reading a key.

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

/// Consistent snapshot of the state. Goes on showing the same state when a snapshot of another node replaces it.
#[derive(Clone)]
pub struct View(Arc<Moment>);

struct Moment {
    /// Changes that had been committed when the snapshot was about to be taken; it may show more.
    changes: u64,
    state: OwnedView,
    derived: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// The snapshot that readers share until the next change.
#[derive(Default)]
pub(super) struct Newest {
    /// Committed so far. Counted after the change is visible and before anybody hears of it.
    changes: AtomicU64,
    moment: ArcSwapOption<Moment>,
}

impl Newest {
    /// A view with every change that was counted before the call.
    pub(super) fn view(&self, engine: impl FnOnce() -> Arc<Engine>) -> View {
        let changes = self.changes.load(Ordering::Acquire);
        if let Some(moment) = self.moment.load().as_ref()
            && moment.changes == changes
        {
            return View(Arc::clone(moment));
        }
        let moment = Arc::new(Moment {
            changes,
            state: OwnedView::take(engine()),
            derived: OnceLock::new(),
        });
        self.moment.store(Some(Arc::clone(&moment)));
        View(moment)
    }

    /// Lets go of the shared snapshot, because a change is about to end its use: it would hold back the space of
    /// what is deleted.
    pub(super) fn release(&self) {
        self.moment.store(None);
    }

    /// Counts a change that is visible from now on.
    pub(super) fn changed(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }
}

impl Read for View {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.state.borrow_dependent().get(family, key)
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
        // Another reader, or another type, may have been first.
        let _ = self.0.derived.set(Box::new(value.clone()));
        Ok(value)
    }
}
