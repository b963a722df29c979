//! The samples behind `/v1/status/history`.

use crate::testing::http_client::TIMEOUT;
use crate::testing::node::TestMember;

#[tokio::test]
async fn member_samples_without_a_reader() {
    let node = TestMember::start().await;
    let first_sample = async {
        loop {
            let response = node.get("/v1/status/history").await.json();
            if let Some(sample) = response["samples"].get(0) {
                return sample.clone();
            }
        }
    };
    let sample = tokio::time::timeout(TIMEOUT, first_sample).await;
    let member = &sample.expect("a sample")["members"][0];
    assert_eq!(member["node_id"], 1);
    assert!(member["figures"]["syncs"].is_u64(), "{member}");
    node.stop().await;
}
