//! Counts of keys.

use super::{label, native_kv};
use crate::Error;
use crate::client::{CallOptions, Client};
use bytes::Bytes;
use protocol::placement::v1::{CountRequest, Label};

impl Client {
    /// The exact number of keys that start with `prefix`. The center does not walk them.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn count(&self, prefix: impl Into<Bytes>) -> Result<u64, Error> {
        self.count_keys(prefix.into(), None).await
    }

    /// The exact number of keys that start with `prefix` and have this label.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn count_labeled(
        &self,
        prefix: impl Into<Bytes>,
        name: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<u64, Error> {
        self.count_keys(prefix.into(), Some(label(name, value)))
            .await
    }

    async fn count_keys(&self, prefix: Bytes, label: Option<Label>) -> Result<u64, Error> {
        let message = CountRequest {
            prefix,
            label,
            ..CountRequest::default()
        };
        let call = |channel, request| async move { native_kv(channel).count(request).await };
        let response = self.call(CallOptions::IDEMPOTENT, message, call).await?;
        self.saw(response.revision);
        Ok(response.count)
    }
}
