//! `Downgrade`. The data format is never lowered, so every target version is invalid and no downgrade is ever in
//! progress.

use frontend::error::ServiceError;
use protocol::etcdserverpb::downgrade_request::DowngradeAction;
use protocol::etcdserverpb::{DowngradeRequest, DowngradeResponse};

pub(super) fn handle(request: &DowngradeRequest) -> Result<DowngradeResponse, ServiceError> {
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Cancel) => Err(ServiceError::NoDowngrade),
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
            Err(ServiceError::Invalid(if is_version(&request.version) {
                "invalid downgrade target version"
            } else {
                "wrong downgrade target version format"
            }))
        }
        Err(_) => Err(ServiceError::Invalid("unknown downgrade action")),
    }
}

/// Whether `text` is `major.minor` or `major.minor.patch`.
fn is_version(text: &str) -> bool {
    let parts: Vec<&str> = text.split('.').collect();
    (2..=3).contains(&parts.len()) && parts.iter().all(|part| part.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_downgrade_is_rejected() {
        let error_text = |action: DowngradeAction, version: &str| {
            let request = DowngradeRequest {
                action: action.into(),
                version: version.to_owned(),
            };
            let failure = handle(&request).expect_err("never possible");
            failure.into_etcd_status().message().to_owned()
        };
        for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
            for version in ["3.4", "3.4.0"] {
                let text = "etcdserver: invalid downgrade target version";
                assert_eq!(error_text(action, version), text);
            }
            for version in ["", "3", "three.four", "3.4.0.0", "3.-4"] {
                let text = "etcdserver: wrong downgrade target version format";
                assert_eq!(error_text(action, version), text);
            }
        }
        assert_eq!(
            error_text(DowngradeAction::Cancel, ""),
            "etcdserver: no inflight downgrade job"
        );
    }
}
