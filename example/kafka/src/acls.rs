//! The requests for ACLs, which get the response of a Kafka without an authorizer. MirrorMaker expects that one.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsResponse,
};

const ERROR: ResponseError = ResponseError::SecurityDisabled;
const REASON: &str = "this broker has no ACLs";

pub fn describe() -> DescribeAclsResponse {
    DescribeAclsResponse::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(REASON.into()))
}

pub fn create(request: CreateAclsRequest) -> CreateAclsResponse {
    let result = AclCreationResult::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(REASON.into()));
    CreateAclsResponse::default().with_results(vec![result; request.creations.len()])
}

pub fn delete(request: DeleteAclsRequest) -> DeleteAclsResponse {
    let result = DeleteAclsFilterResult::default()
        .with_error_code(ERROR.code())
        .with_error_message(Some(REASON.into()));
    DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()])
}
