//! `placement-ctl consumer import` and `export`, and their lines of `GROUP,SHARD,OFFSET`.

use std::path::Path;

use placement_model::counted;
use rest_types::consumers::{CommittedOffset, CommittedOffsets, OffsetStore};

use super::arguments::Import;
use crate::Error;
use crate::api_paths::segment;
use crate::http::response::Response;
use crate::kv::put::read_input;
use crate::placement::ClusterApi;

/// More than the longest batch that the center accepts.
const FILE_BYTES_MAX: u64 = 4 << 20;

fn path(name: &str) -> String {
    format!("/consumers/{}/offsets", segment(name))
}

pub(super) fn import(api: &ClusterApi<'_>, import: &Import) -> Result<(), Error> {
    let mut client = api.client.clone();
    if import.fenced {
        client = client.fenced()?;
    }
    let body = OffsetStore {
        offsets: parse(&read(&import.file)?)?,
        expiry_ms: import.expiry,
    };
    let name = &import.name;
    let response: Response = client.post(&format!("{}{}", api.path, path(name)), &body)?;
    let count = counted(body.offsets.len(), "offset");
    api.done(
        &response,
        &format!("{count} stored in consumer group {name}"),
    )
}

pub(super) fn export(api: &ClusterApi<'_>, name: &str, group: Option<&str>) -> Result<(), Error> {
    let query = group.map_or(String::new(), |group| format!("?group={}", segment(group)));
    let found: Response<CommittedOffsets> = api.get(&format!("{}{query}", path(name)))?;
    if found.offsets.is_empty() {
        return Err(Error::Missing(format!(
            "consumer group {name} has no offsets{}; `placement-ctl consumer list` shows those that exist",
            group.map_or(String::new(), |group| format!(" in {group}"))
        )));
    }
    let line =
        |entry: &CommittedOffset| format!("{},{},{}", entry.group, entry.shard, entry.offset);
    let lines = Vec::from_iter(found.offsets.iter().map(line));
    Ok(api.output.print(&found, |_| lines.join("\n"))?)
}

fn read(file: &Path) -> Result<String, Error> {
    if file == Path::new("-") {
        let text = host::encoding::decode(&read_input()?);
        return text.map_err(|error| Error::Input(error.into()));
    }
    host::encoding::read(file, FILE_BYTES_MAX).map_err(|source| Error::File {
        operation: "read",
        path: file.to_owned(),
        source,
    })
}

/// Parses each line from its end, because a group's name may contain commas. Empty lines are skipped.
fn parse(text: &str) -> Result<Vec<CommittedOffset>, Error> {
    let entry = |line: &str| {
        let (rest, offset) = line.rsplit_once(',')?;
        let (group, shard) = rest.rsplit_once(',')?;
        Some(CommittedOffset {
            group: group.to_owned(),
            shard: shard.trim().parse().ok()?,
            offset: offset.trim().parse().ok()?,
        })
    };
    let mut offsets = Vec::new();
    for (number, line) in (1_usize..).zip(text.lines()) {
        if !line.trim().is_empty() {
            offsets.push(entry(line).ok_or_else(|| {
                Error::Center(format!(
                    "line {number} is not GROUP,SHARD,OFFSET with two whole numbers from 0, \
                     such as orders,0,42; nothing was stored"
                ))
            })?);
        }
    }
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_parsed_from_their_end_and_a_wrong_one_is_named() {
        let entry = |group: &str, shard, offset| CommittedOffset {
            group: group.to_owned(),
            shard,
            offset,
        };
        assert_eq!(
            parse("orders,0,42\r\n\na,b, 1, 7\n").unwrap(),
            [entry("orders", 0, 42), entry("a,b", 1, 7)]
        );
        for wrong in ["orders,0", "orders,0,-1", "topic,partition,offset"] {
            let error = parse(&format!("orders,0,1\n{wrong}")).unwrap_err();
            assert!(error.to_string().starts_with("line 2 "), "{error}");
        }
    }
}
