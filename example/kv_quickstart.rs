//! A first program against the placement center: set and get a key, list a prefix, and write many keys
//! through one pipelined stream.
//!
//! Start a node (`make run`), run `make programs`, and then
//! `target/quick/release/examples/kv_quickstart http://127.0.0.1:8871`.

use std::error::Error;

use placement_client::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1);
    let client = Client::new([endpoint.as_deref().unwrap_or("127.0.0.1:8871")])?;

    // Every write is one revision of the whole store.
    let first = client.put("brokers/1", "10.0.0.1:9092").await?;
    println!("set brokers/1 at revision {first}");

    // Compare-and-swap on the revision: only one of two competing writers succeeds.
    let second = client.put_if("brokers/1", "10.0.0.1:9093", first).await?;
    let third = client.put_if("brokers/1", "10.0.0.1:9094", first).await?;
    println!(
        "guarded set: first {}, repeated {}",
        second.is_some(),
        third.is_some()
    );

    match client.get("brokers/1").await? {
        Some(item) => println!("get brokers/1 = {}", String::from_utf8_lossy(&item.value)),
        None => println!("brokers/1 was deleted by another client"),
    }

    // Many operations in flight on one stream. A failed operation does not end the stream.
    let pipeline = client.pipeline();
    let mut answers = Vec::new();
    for number in 2..=100 {
        answers.push(pipeline.put(format!("brokers/{number}"), "standby").await?);
    }
    let (mut written, mut failed) = (0, 0);
    for answer in answers {
        match answer.await {
            Ok(_) => written += 1,
            Err(_) => failed += 1,
        }
    }
    println!("pipeline: {written} written, {failed} failed");

    // All pages of a listing come from the same revision.
    let mut pages = client.list("brokers/").page(40);
    let mut total = 0;
    while let Some(page) = pages.next().await? {
        total += page.len();
    }
    println!("list brokers/: {total} keys");
    Ok(())
}
