//! The RPCs that fields of other RPCs have replaced.

use super::groups;
use super::translate::cluster_from;
use crate::service::{Result, Services};
use frontend::error::ServiceError;
use protocol::placement::v1::*;

pub(super) async fn create_group_with_rules(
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
    groups::create_group(services, group).await
}

pub(super) async fn get_rules(
    services: Services<'_>,
    request: GetRulesRequest,
) -> Result<GetRulesResponse> {
    let request = GetGroupRequest {
        cluster: request.cluster,
        name: request.group,
    };
    let response = groups::get_group(services, request).await?;
    let group = response.group.unwrap_or_default();
    Ok(GetRulesResponse {
        mode: group.mode.unwrap_or_default(),
        rules: group.rules,
        revision: response.revision,
    })
}

pub(super) async fn set_rules(
    services: Services<'_>,
    request: SetRulesRequest,
) -> Result<SetRulesResponse> {
    let cluster = cluster_from(request.cluster)?;
    let rules = groups::rules_from(request.rules.unwrap_or_default());
    let revision = services
        .groups()
        .set_rules(&cluster, &request.group, rules)
        .await?;
    Ok(SetRulesResponse { revision })
}
