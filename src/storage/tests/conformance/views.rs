//! Views are shared between commits, but each must include every commit that preceded its creation.

use super::node::{KEYS, Node, commit, on_both};
use std::sync::atomic::{AtomicBool, Ordering};
use storage::{Read, Result, StateStore};

const COUNTER: &[u8] = b"counter";

/// Enough commits for the readers to interleave with every step of one.
const CHANGES: u64 = 3000;

fn counter<R: Read>(reader: &R) -> Result<u64> {
    let row = reader.get(KEYS, COUNTER)?;
    let bytes = row.and_then(|row| <[u8; 8]>::try_from(row.as_ref()).ok());
    Ok(bytes.map_or(0, u64::from_be_bytes))
}

fn read_until(is_over: &AtomicBool, state: &StateStore) -> Result<()> {
    let mut newest = 0;
    while !is_over.load(Ordering::Relaxed) {
        let view = state.view();
        let seen = counter(&view)?;
        assert!(seen >= newest, "a later view shows {seen} after {newest}");
        assert_eq!(view.derived(counter)?, seen, "derived from another state");
        newest = seen;
    }
    Ok(())
}

/// Stops the readers on drop, even if the writer panics.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn check_newest(node: &mut Node) -> Result<()> {
    let (_directory, mut stores) = node.open()?;
    let is_over = AtomicBool::new(false);
    let state = stores.state.clone();
    std::thread::scope(|scope| {
        let reader = || read_until(&is_over, &state);
        let readers = [scope.spawn(reader), scope.spawn(reader)];
        let end = End(&is_over);
        let wrote = (1..=CHANGES).try_for_each(|number| {
            commit(&mut stores, |batch| {
                batch.put(KEYS, COUNTER, &number.to_be_bytes())
            })?;
            let view = state.view();
            assert_eq!(counter(&view)?, number, "a committed change is missing");
            assert_eq!(view.derived(counter)?, number);
            Ok(())
        });
        drop(end);
        for reader in readers {
            reader.join().expect("a reader panicked")?;
        }
        wrote
    })
}

#[test]
fn view_includes_all_earlier_commits() {
    on_both(check_newest);
}
