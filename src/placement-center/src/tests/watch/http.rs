//! `/v1/watch` against a real store.

use crate::testing::http_client::send;
use crate::testing::node::TestMember;
use crate::tests::auth::http::{ANN, ROOT, ask, restricted};
use crate::tests::server::console::Reader;

/// The next event as `kind key #id`.
async fn next(reader: &mut Reader) -> String {
    let (event, id) = reader.next_where(|_| true).await;
    let fields = ["event", "key", "value", "code"].iter();
    let words: Vec<&str> = fields.filter_map(|field| event[field].as_str()).collect();
    format!("{} #{id}", words.join(" "))
}

#[tokio::test]
async fn changes_are_streamed_and_a_stream_resumes_without_a_gap() {
    let node = TestMember::start().await;
    let mut prefix = Reader::at(node.http, "/v1/watch?prefix=a/", "").await;
    assert_eq!(next(&mut prefix).await, "created #1");
    for key in ["a/1", "b", "a/10"] {
        node.put(&format!("/v1/kv/{key}"), b"v").await;
    }
    node.delete("/v1/kv?prefix=a/").await;
    for expected in [
        "put a/1 v #2",
        "put a/10 v #4",
        "delete a/1 #",
        "delete a/10 #5",
    ] {
        assert_eq!(next(&mut prefix).await, expected);
    }
    let mut key = Reader::at(node.http, "/v1/watch?key=a/1&from=2", "").await;
    for expected in ["created #1", "put a/1 v #2", "delete a/1 #5"] {
        assert_eq!(next(&mut key).await, expected);
    }
    let mut resumed = Reader::at(node.http, "/v1/watch?from=2", "last-event-id: 2\r\n").await;
    for expected in ["created #2", "put b v #3"] {
        assert_eq!(next(&mut resumed).await, expected);
    }

    node.compact(4).await;
    assert_eq!(node.get("/v1/watch?from=3").await.error_code(), "compacted");
    for query in ["key=", "key=a&prefix=a", "from=-1"] {
        assert_eq!(
            node.get(&format!("/v1/watch?{query}")).await.status,
            400,
            "{query}"
        );
    }
    let wrong = send(node.http, "GET", "/v1/watch", &["last-event-id: -1"], b"").await;
    assert_eq!(wrong.status, 400);
    node.stop().await;
    assert_eq!(next(&mut prefix).await, "error stopping #");
}

#[tokio::test]
async fn watch_ends_when_read_permission_is_revoked() {
    let node = restricted().await;
    assert_eq!(node.get("/v1/watch?key=ann/a").await.status, 401);
    for query in ["", "key=bob", "prefix=ann"] {
        let refused = ask(&node, &format!("GET /v1/watch?{query}"), &[ANN], "").await;
        assert_eq!(refused.status, 403, "{query}");
    }
    let mut reader = Reader::at(node.http, "/v1/watch?prefix=ann/", &format!("{ANN}\r\n")).await;
    assert_eq!(next(&mut reader).await, "created #1");
    ask(&node, "PUT /v1/kv/ann/a", &[ROOT], "1").await;
    assert_eq!(next(&mut reader).await, "put ann/a 1 #2");
    ask(
        &node,
        "DELETE /v1/roles/app%2F1/permissions?prefix=ann/",
        &[ROOT],
        "",
    )
    .await;
    ask(&node, "PUT /v1/kv/ann/a", &[ROOT], "2").await;
    assert_eq!(next(&mut reader).await, "error permission_denied #");
    node.stop().await;
}
