//! One test for each way in which an offset misleads.

use super::*;

const LEADS: &str = "db0:keys=1 role:master repl_backlog_active:1";
const FOLLOWS: &str = "db0:keys=1 master_host:peer master_port:1 master_link_status:up";
const KEYS: &str = "db0:keys=1";
const LOG: &str = "aof_enabled:1";

impl Epochs {
    fn see(&mut self, id: &str, offset: u64, fields: &[&str]) -> (u64, u64) {
        let text = format!(
            "master_replid:{id} master_repl_offset:{offset} {}",
            fields.join(" ")
        );
        let position = self.observe(&Info::parse(&text.replace(' ', "\n")));
        (position.epoch, position.offset)
    }

    fn restarted(&self) -> Epochs {
        Epochs::new(self.checkpoint.clone())
    }

    /// It has led epoch 3 up to offset 900, and is about to follow in epoch 5.
    fn deposed(persistence: &str) -> Epochs {
        let mut epochs = Epochs::default();
        epochs.see("new", 0, &[persistence]);
        epochs.assign(3, None);
        epochs.see("a", 100, &[LEADS, persistence]);
        epochs.assign(5, Some(("peer", "1")));
        let waiting = [KEYS, "master_host:peer master_port:1", persistence];
        assert_eq!(epochs.see("a", 900, &waiting), (3, 900));
        epochs
    }
}

#[test]
fn offset_after_loading_an_append_only_file_is_ignored() {
    let mut epochs = Epochs::deposed(LOG);
    assert_eq!(epochs.restarted().see("new", 0, &[KEYS, LOG]), (4, 0));
    epochs.see("b", 700, &[FOLLOWS, LOG]);
    for id in ["new", "b"] {
        assert_eq!(epochs.restarted().see(id, 27_889, &[KEYS, LOG]), (5, 0));
    }
    assert_eq!(epochs.restarted().see("new", 0, &[LOG]), (0, 0));
    let all_deleted = [LOG, "aof_base_size:88 aof_current_size:500"];
    assert_eq!(epochs.restarted().see("new", 0, &all_deleted), (5, 0));
}

#[test]
fn append_only_file_is_outdated_until_its_rewrite_after_a_full_copy() {
    let rewrite = "aof_rewrite_in_progress:1";
    for (former, expected) in [("master_replid2:0", 4), ("master_replid2:a", 8)] {
        let mut epochs = Epochs::deposed(LOG);
        epochs.see("b", 950, &[FOLLOWS, LOG, rewrite, former]);
        epochs.assign(7, None);
        epochs.see("c", 990, &[LEADS, LOG, rewrite]);
        assert_eq!(
            epochs.restarted().see("new", 0, &[KEYS, LOG]),
            (expected, 0)
        );
        epochs.see("c", 995, &[LEADS, LOG]);
        assert_eq!(epochs.restarted().see("new", 0, &[KEYS, LOG]), (8, 0));
    }
}

#[test]
fn snapshot_has_the_epoch_of_its_replication_id() {
    let mut epochs = Epochs::deposed("");
    assert_eq!(epochs.see("b", 700, &[FOLLOWS]), (5, 700));
    assert_eq!(epochs.restarted().see("a", 900, &[KEYS]), (3, 900));
    assert_eq!(epochs.restarted().see("b", 690, &[KEYS]), (5, 690));
    assert_eq!(epochs.restarted().see("foreign", 9_000, &[KEYS]), (0, 1));
}

#[test]
fn snapshot_without_an_offset_is_newer_than_the_last_replica() {
    let mut epochs = Epochs::deposed("");
    epochs.assign(5, None);
    epochs.see("b", 900, &[KEYS, "role:master"]);
    epochs.see("c", 920, &[LEADS]);
    epochs.see("d", 950, &[KEYS, "role:master"]);
    assert_eq!(epochs.restarted().see("new", 0, &[KEYS]), (5, 951));
}

#[test]
fn writes_outside_the_given_role_do_not_count() {
    let mut epochs = Epochs::deposed("");
    let promoted = [LEADS, "master_replid2:a second_repl_offset:901"];
    assert_eq!(epochs.see("own", 5_000, &promoted), (3, 900));
    assert_eq!(
        epochs.see("foreign", 9_000, &[FOLLOWS, "master_host:other"]),
        (0, 1)
    );
}

#[test]
fn server_that_a_broken_copy_has_emptied_is_empty() {
    let mut epochs = Epochs::deposed("");
    epochs.see("a", 900, &[KEYS, "master_sync_in_progress:1"]);
    assert_eq!(epochs.see("a", 900, &[KEYS]), (3, 900));
    assert_eq!(epochs.see("a", 900, &[]), (0, 0));
}

#[test]
fn checkpoint_without_replication_ids_is_read_by_offsets() {
    let text = r#"{"starts": [[3, 100], [5, 700]], "was_primary": true}"#;
    let epochs = Epochs::new(serde_json::from_str(text).unwrap());
    assert_eq!(epochs.restarted().see("a", 200, &[KEYS]), (3, 200));
    assert_eq!(epochs.restarted().see("b", 800, &[KEYS]), (5, 800));
    assert_eq!(epochs.restarted().see("new", 0, &[KEYS, LOG]), (6, 0));
}
