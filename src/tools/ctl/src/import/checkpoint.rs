//! The import checkpoint, stored as a key in the center. It remains after the import exits so that it can resume; the
//! operator deletes it when done.

use bytes::Bytes;
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::output::escaped;
use crate::session::Session;

/// Key of the checkpoint.
pub const KEY: &str = "placement-center/import/etcd";

/// The source cluster and prefix, and the etcd revision imported so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    cluster_id: u64,
    prefix: Vec<u8>,
    /// 0 until the full copy is complete.
    pub revision: i64,
    /// Whether every transaction writes the checkpoint. Version 0.8.0 writes the pages of a full copy without it.
    #[serde(default)]
    pub is_in_every_write: bool,
    /// A key that a client has changed while the import ran, escaped. It ends the import for good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_by_client: Option<String>,
}

impl Checkpoint {
    /// The checkpoint of a new import.
    pub fn new(cluster_id: u64, prefix: &[u8]) -> Checkpoint {
        Checkpoint {
            cluster_id,
            prefix: prefix.to_vec(),
            revision: 0,
            is_in_every_write: true,
            changed_by_client: None,
        }
    }

    /// Returns the checkpoint if it belongs to this source and prefix.
    pub fn verify_source(self, cluster_id: u64, prefix: &[u8]) -> Result<Checkpoint, Error> {
        if self.cluster_id != cluster_id || self.prefix != prefix {
            return Err(Error::ImportOther {
                cluster_id: self.cluster_id,
                prefix: escaped(&self.prefix),
            });
        }
        Ok(self)
    }

    /// This checkpoint at another revision.
    pub fn at(self, revision: i64) -> Checkpoint {
        Checkpoint {
            revision,
            is_in_every_write: true,
            ..self
        }
    }

    /// The put that stores the checkpoint.
    pub fn put(&self) -> PutRequest {
        let value = serde_json::to_vec(self).expect("a checkpoint is serializable");
        PutRequest {
            key: Bytes::from_static(KEY.as_bytes()),
            value: value.into(),
            ..PutRequest::default()
        }
    }
}

/// Reads the checkpoint from the center, and the center's revision at which it was written.
pub async fn read(target: &Session) -> Result<Option<(Checkpoint, i64)>, Error> {
    let request = RangeRequest {
        key: KEY.into(),
        ..RangeRequest::default()
    };
    let reply = super::range(target, request).await?;
    let checkpoint = reply.kvs.first().map(|kv| {
        serde_json::from_slice(&kv.value).map(|checkpoint| (checkpoint, kv.mod_revision))
    });
    checkpoint.transpose().map_err(|_| Error::ImportUnreadable)
}
