//! `placement-ctl consumer import` and `export`, and their lines of `GROUP,SHARD,OFFSET`.

use std::io;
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
/// The offsets that the center stores at once.
const OFFSETS_MAX: usize = 10_000;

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
    let lines = print(&found.offsets).map_err(Error::Output)?;
    Ok(api.output.print(&found, |_| lines.trim_end().to_owned())?)
}

fn print(offsets: &[CommittedOffset]) -> io::Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for entry in offsets {
        writer.serialize((&entry.group, entry.shard, entry.offset))?;
    }
    let bytes = writer
        .into_inner()
        .map_err(csv::IntoInnerError::into_error)?;
    String::from_utf8(bytes).map_err(io::Error::other)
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

/// Parses CSV. Empty lines are skipped, and so is a first line that names the column of the offsets.
fn parse(text: &str) -> Result<Vec<CommittedOffset>, Error> {
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut offsets = Vec::new();
    for (index, record) in reader.records().enumerate() {
        let record = record.map_err(|error| Error::Input(error.into()))?;
        let fields = Vec::from_iter(&record);
        match fields[..] {
            [group, shard, offset]
                if let (Ok(shard), Ok(offset)) = (shard.trim().parse(), offset.trim().parse()) =>
            {
                let group = group.to_owned();
                offsets.push(CommittedOffset {
                    group,
                    shard,
                    offset,
                });
            }
            [_, _, title] if index == 0 && title.to_lowercase().contains("offset") => {}
            _ if record.as_slice().trim().is_empty() => {}
            _ => {
                return Err(Error::Center(format!(
                    "{:?} is not GROUP,SHARD,OFFSET with two whole numbers from 0, such as orders,0,42; \
                     nothing was stored",
                    fields.join(",")
                )));
            }
        }
    }
    if offsets.len() > OFFSETS_MAX {
        return Err(Error::Center(format!(
            "the file has {} offsets, and at most {OFFSETS_MAX} are stored at once: split it, or export \
             one group at a time with --group; nothing was stored",
            offsets.len()
        )));
    }
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_spreadsheets_and_exports_are_read_and_a_wrong_line_is_shown() {
        let entry = |group: &str, shard, offset| CommittedOffset {
            group: group.to_owned(),
            shard,
            offset,
        };
        let offsets = [entry("orders", 0, 42), entry("a,\"b\"", 1, 7)];
        let saved =
            "Topic,Partition,Offset\r\n\"orders\",\"0\",\"42\"\r\n\r\n,,\r\n\"a,\"\"b\"\"\", 1, 7";
        assert_eq!(parse(saved).unwrap(), offsets);
        assert_eq!(parse(&print(&offsets).unwrap()).unwrap(), offsets);
        for wrong in [
            "orders,0",
            "orders,0,-1",
            "topic,partition,offset",
            "billing,orders,0,5",
        ] {
            let error = parse(&format!("orders,0,1\n{wrong}")).unwrap_err();
            assert!(error.to_string().contains(wrong), "{error}");
        }
        assert!(parse("orders,0,x").is_err());
        let error = parse(&"orders,0,1\n".repeat(OFFSETS_MAX + 1)).unwrap_err();
        assert!(error.to_string().contains("--group"), "{error}");
    }
}
