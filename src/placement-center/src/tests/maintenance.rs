//! The less common `Maintenance` RPCs: hashes, defragmentation, leadership transfer, downgrade and backup.

use crate::testing::audit::{is_recorded, record};
use crate::testing::node::TestMember;
use crate::testing::*;
use backup::file::Reader;
use protocol::etcdserverpb::downgrade_request::DowngradeAction;
use protocol::etcdserverpb::*;
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn history_hash_matches_etcd() {
    let node = Fixture::start().await;
    let mut client = node.maintenance().await;
    let hash = client.hash_kv(HashKvRequest { revision: 0 }).await;
    let hash = hash.unwrap().into_inner();
    assert_eq!(hash.header.unwrap().revision, 1);
    assert_eq!(
        (hash.hash, hash.compact_revision, hash.hash_revision),
        (1_084_519_789, -1, 1)
    );
    node.kv().await.put(put("a", "1")).await.unwrap();
    let older = client.hash_kv(HashKvRequest { revision: 1 }).await;
    let older = older.unwrap().into_inner();
    assert_eq!((older.hash, older.hash_revision), (hash.hash, 1));
    assert_eq!(older.header.unwrap().revision, 2);
    assert_eq!(
        error_of(client.hash_kv(HashKvRequest { revision: 9 }).await),
        not_applied(
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision"
        )
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn applied_hash_changes_with_every_entry() {
    let node = Fixture::start().await;
    let mut client = node.maintenance().await;
    let first = client.hash(HashRequest {}).await.unwrap().into_inner();
    let again = client.hash(HashRequest {}).await.unwrap().into_inner();
    assert_eq!(first.hash, again.hash);
    node.kv().await.put(put("a", "1")).await.unwrap();
    let later = client.hash(HashRequest {}).await.unwrap().into_inner();
    assert_ne!(first.hash, later.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn defragment_succeeds_without_a_header() {
    let node = Fixture::start().await;
    node.fill("k", 100, 1000).await;
    let mut client = node.maintenance().await;
    let done = client.defragment(DefragmentRequest {}).await.unwrap();
    assert_eq!(done.into_inner().header, None);
    node.kv().await.put(put("a", "1")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfers_only_to_voters() {
    let node = Fixture::start().await;
    let mut client = node.maintenance().await;
    let stays = client.move_leader(MoveLeaderRequest { target_id: NODE_ID });
    assert_eq!(stays.await.unwrap().into_inner().header, None);
    for target_id in [0, 99] {
        assert_eq!(
            error_of(client.move_leader(MoveLeaderRequest { target_id }).await),
            not_applied(
                Code::FailedPrecondition,
                "etcdserver: bad leader transferee"
            )
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn downgrade_is_rejected() {
    let node = Fixture::start().await;
    let mut client = node.maintenance().await;
    let request = |action: DowngradeAction| DowngradeRequest {
        action: action.into(),
        version: "3.4.0".to_owned(),
    };
    assert_eq!(
        error_of(client.downgrade(request(DowngradeAction::Enable)).await).0,
        Code::InvalidArgument
    );
    assert_eq!(
        error_of(client.downgrade(request(DowngradeAction::Cancel)).await).0,
        Code::FailedPrecondition
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_backup_is_complete_and_audited() {
    record();
    let node = TestMember::start().await;
    node.put("/v1/kv/large", &vec![7; 600_000]).await;
    let response = node.get("/v1/backup").await;
    let length = response.body.len().to_string();
    assert_eq!(response.header("content-length"), Some(length));
    let reader = Reader::open(&response.body[..]).expect("a backup");
    assert_eq!(reader.finish().expect("a whole backup").header.keys, 1);
    assert!(is_recorded("start a backup download: done"));
    node.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn backup_chunks_report_the_remaining_bytes() {
        let node = Fixture::start().await;
        node.fill("k", 300, 4000).await;
        let mut client = node.maintenance().await;
        let stream = client.snapshot(SnapshotRequest {}).await;
        let mut stream = stream.expect("a stream").into_inner();
        let (mut file, mut sizes, mut last) = (Vec::new(), Vec::new(), None);
        while let Some(piece) = bounded(stream.message()).await.expect("no error") {
            assert!(piece.blob.len() <= 32 * 1024);
            assert_eq!(piece.header.expect("a header").revision, 301);
            sizes.push((file.len() + piece.blob.len(), piece.remaining_bytes));
            file.extend_from_slice(&piece.blob);
            last = Some(piece.blob);
        }
        assert_eq!(last.expect("a hash").len(), 32);
        sizes.pop();
        for (sent, left) in sizes {
            assert_eq!(sent as u64 + left, file.len() as u64 - 32);
        }
        let reader = Reader::open(&file[..]).expect("a backup");
        let verified = reader.finish().expect("a whole backup");
        let header = verified.header;
        assert_eq!(
            (header.cluster_id, header.revision, header.keys),
            (CLUSTER_ID, 301, 300)
        );
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn concurrent_backups_are_limited_until_one_is_dropped() {
        let node = Fixture::start().await;
        // More than the buffers hold for a client that does not read.
        node.fill("k", 40, 1 << 20).await;
        let mut streams = Vec::new();
        for _ in 0..2 {
            let mut client = node.maintenance().await;
            let stream = client.snapshot(SnapshotRequest {}).await;
            streams.push((stream.expect("a stream").into_inner(), client));
        }
        let mut client = node.maintenance().await;
        assert_eq!(
            error_of(client.snapshot(SnapshotRequest {}).await),
            not_applied(Code::ResourceExhausted, "etcdserver: too many requests")
        );
        streams.pop();
        bounded(async { while client.snapshot(SnapshotRequest {}).await.is_err() {} }).await;
    }
}
