//! `placement.v1.SchedulingService`: rules, assignment groups and load.

use crate::placement::service::{PlacementService, audit};
use crate::server::grpc::Grpc;
use crate::server::grpc::native::native_service;
use crate::server::grpc::rpc::Rpc;
use protocol::placement::v1::scheduling_service_server::SchedulingService as Service;
use protocol::placement::v1::*;
use tonic::{Request, Response, Status};

native_service! {
    impl Service for Grpc<PlacementService> {}

    unary {
        CreateGroupWithRules: create_group_with_rules(CreateGroupWithRulesRequest) -> CreateGroupResponse,
            audit::create_group_with_rules;
        GetRules: get_rules(GetRulesRequest) -> GetRulesResponse;
        SetRules: set_rules(SetRulesRequest) -> SetRulesResponse, audit::set_rules;
        ReportLoad: report_load(ReportLoadRequest) -> ReportLoadResponse;
        GetLoad: get_load(GetLoadRequest) -> GetLoadResponse;
        SetLoadSettings: set_load_settings(SetLoadSettingsRequest) -> SetLoadSettingsResponse,
            audit::set_load_settings;
        GetPlanLoad: get_plan_load(GetPlanRequest) -> LoadEffect;
        SimulateLoad: simulate_load(SimulateRequest) -> LoadEffect;
    }
}
