//! Counts in sentences for people.

/// A count with its noun, such as "1 key" or "2 keys".
pub fn counted(count: impl ToString, noun: &str) -> String {
    counted_as(count, noun, &format!("{noun}s"))
}

/// A count with the words that agree with it, such as "1 shard has" or "2 shards have".
pub fn counted_as(count: impl ToString, one: &str, several: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { one } else { several })
}
