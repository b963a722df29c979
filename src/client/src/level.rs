//! Keeps a request from a member that would ignore a part of it.

use native_api::GetApiLevelRequest;
use native_api::placement_service_client::PlacementServiceClient;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// An API level, and the first version that has it.
#[derive(Clone, Copy)]
pub(crate) struct Level(u32, &'static str);

impl Level {
    pub(crate) const ONE: Level = Level(1, "0.4.0");
    pub(crate) const TWO: Level = Level(2, "0.5.0");

    /// Fails unless the member behind `channel` has this level. `metadata` has the login.
    pub(crate) async fn require(
        self,
        feature: &str,
        channel: &Channel,
        metadata: &MetadataMap,
    ) -> Result<(), Status> {
        let Level(level, version) = self;
        let question =
            Request::from_parts(metadata.clone(), Default::default(), GetApiLevelRequest {});
        match Box::pin(PlacementServiceClient::new(channel.clone()).get_api_level(question)).await {
            Ok(response) if response.get_ref().level >= level => Ok(()),
            Err(status) if status.code() != Code::Unimplemented => Err(status),
            _ => Err(Status::failed_precondition(format!(
                "not applied: {feature} needs version {version} on every member"
            ))),
        }
    }
}
