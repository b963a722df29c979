//! The fence of `--fenced`, which the agent gives to a program in its environment.

use protocol::metadata::{SESSION_METADATA, SHARD_METADATA};
use tonic::metadata::AsciiMetadataValue;

use crate::Error;

/// The names and values of gRPC metadata or HTTP headers.
pub type Fence = Vec<(&'static str, AsciiMetadataValue)>;

pub fn from_environment() -> Result<Fence, Error> {
    let read = |name: &'static str, variable: &str| {
        let value = std::env::var(variable)
            .ok()
            .and_then(|text| AsciiMetadataValue::try_from(text.as_bytes()).ok());
        value.map(|value| (name, value)).ok_or_else(|| {
            Error::Center(format!(
                "--fenced needs {variable}, as placement-agent sets it"
            ))
        })
    };
    Ok(vec![
        read(SESSION_METADATA, "PLACEMENT_SESSION")?,
        read(SHARD_METADATA, "PLACEMENT_SHARD_FENCE")?,
    ])
}
