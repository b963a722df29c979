//! Keeps a broker from a center that would ignore a part of its requests.

use protocol::API_LEVEL;
use protocol::placement::v1::GetApiLevelRequest;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// Fails unless the member behind `channel` has this client's API level. `metadata` has the login.
pub(crate) async fn require(channel: &Channel, metadata: &MetadataMap) -> Result<(), Status> {
    let question = Request::from_parts(metadata.clone(), Default::default(), GetApiLevelRequest {});
    match Box::pin(PlacementServiceClient::new(channel.clone()).get_api_level(question)).await {
        Ok(response) if response.get_ref().level >= API_LEVEL => Ok(()),
        Err(status) if status.code() != Code::Unimplemented => Err(status),
        _ => Err(Status::failed_precondition(
            "not applied: the center is too old for this client; upgrade the center first",
        )),
    }
}
