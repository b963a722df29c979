//! The RPCs that fields of other RPCs have replaced.

use super::translate::cluster_from;
use crate::topics::grpc as topics;
use crate::{Result, Services};
use frontend::error::ServiceError;
use protocol::placement::v1::*;

pub(crate) async fn create_group_with_rules(
    services: Services<'_>,
    request: CreateGroupWithRulesRequest,
) -> Result<CreateGroupResponse> {
    let mut group = request
        .group
        .ok_or(ServiceError::Invalid("group is required"))?;
    if request.mode != i32::from(GroupMode::Replicated) {
        group.mode = request.mode;
    }
    group.rules = request.rules.or(group.rules);
    topics::create_group(services, group).await
}

pub(crate) async fn get_rules(
    services: Services<'_>,
    request: GetRulesRequest,
) -> Result<GetRulesResponse> {
    let request = GetGroupRequest {
        cluster: request.cluster,
        name: request.group,
    };
    let response = topics::get_group(services, request).await?;
    let group = response.group.unwrap_or_default();
    Ok(GetRulesResponse {
        mode: group.mode.unwrap_or_default(),
        rules: group.rules,
        revision: response.revision,
    })
}

pub(crate) async fn set_rules(
    services: Services<'_>,
    request: SetRulesRequest,
) -> Result<SetRulesResponse> {
    let cluster = cluster_from(request.cluster)?;
    let rules = topics::rules_from(request.rules.unwrap_or_default());
    let revision = services
        .groups()
        .set_rules(&cluster, &request.group, rules)
        .await?;
    Ok(SetRulesResponse { revision })
}
