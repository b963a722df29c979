//! Health checks for load balancers and Kubernetes, and metrics. Anyone may ask, so they name no shard, address or
//! error.

use super::endpoint::{Answer, Published};
use crate::core::Role;
use crate::model::assignment::ShardName;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use placement_client::cluster::ShardState;

const TEXT: &str = "text/plain; charset=utf-8";
const USAGE: &str = "GET /leader/GROUP/N, /follower/GROUP/N, /isr/GROUP/N, /livez, /readyz or /metrics; \
                     with /leased in front, a kept role does not pass\n";

/// Answers a request to `health_listen`.
pub fn respond(request: &Parts, published: &Published) -> Answer {
    // HAProxy's default is OPTIONS.
    if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(&request.method) {
        return (StatusCode::METHOD_NOT_ALLOWED, TEXT, USAGE.to_owned());
    }
    let session = published.session();
    let (path, may_serve) = match request.uri.path().strip_prefix("/leased") {
        Some(path) => (path, !published.lease_remaining().is_zero()),
        None => (request.uri.path(), published.allows_leading()),
    };
    let passes = match path {
        "/metrics" => {
            return (
                StatusCode::OK,
                "text/plain; version=0.0.4",
                metrics(published),
            );
        }
        "/livez" => true,
        "/readyz" => may_serve,
        path => {
            let Some((roles, name)) = shard_check(path) else {
                return (StatusCode::NOT_FOUND, TEXT, USAGE.to_owned());
            };
            let role = session.and_then(|session| {
                let core = session.core();
                Some(core.serving_role(core.shard(&name)?))
            });
            may_serve && role.is_some_and(|it| roles.contains(&it))
        }
    };
    if passes {
        (StatusCode::OK, TEXT, "yes\n".to_owned())
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, TEXT, "no\n".to_owned())
    }
}

/// The roles that pass the check at `path`, and its shard.
fn shard_check(path: &str) -> Option<(&'static [Role], ShardName)> {
    let path = percent_decode_str(path).decode_utf8().ok()?;
    let (check, shard) = path.strip_prefix('/')?.split_once('/')?;
    let roles: &[Role] = match check {
        "leader" => &[Role::Leader],
        "follower" => &[Role::Follower],
        "isr" => &[Role::Leader, Role::Follower],
        _ => return None,
    };
    let (group, number) = shard.rsplit_once('/')?;
    Some((
        roles,
        ShardName {
            group: group.to_owned(),
            number: number.parse().ok()?,
        },
    ))
}

fn metrics(published: &Published) -> String {
    let session = published.session();
    let mut shards = Vec::new();
    if let Some(session) = &session {
        shards.extend(session.core().shards().map(|shard| {
            let ((condition, _), _) = session.describe(shard);
            (shard.role, condition.state())
        }));
    }
    let mut text = format!(
        "# HELP placement_agent_registered Whether the broker is registered.\n\
         # TYPE placement_agent_registered gauge\n\
         placement_agent_registered {}\n\
         # HELP placement_agent_registrations_total Registrations; one more for each failure of the program.\n\
         # TYPE placement_agent_registrations_total counter\n\
         placement_agent_registrations_total {}\n\
         # HELP placement_agent_lease_remaining_seconds Time for which the lease is valid without a renewal.\n\
         # TYPE placement_agent_lease_remaining_seconds gauge\n\
         placement_agent_lease_remaining_seconds {:.3}\n\
         # HELP placement_agent_shards Shards by role and state.\n\
         # TYPE placement_agent_shards gauge\n",
        u8::from(session.is_some()),
        published.registrations.get(),
        published.lease_remaining().as_secs_f64(),
    );
    for role in [Role::Leader, Role::Follower, Role::Stopped] {
        for state in [ShardState::Ready, ShardState::Starting, ShardState::Failing] {
            let count = shards.iter().filter(|it| **it == (role, state)).count();
            text += &format!(
                "placement_agent_shards{{role=\"{role:?}\",state=\"{state:?}\"}} {count}\n"
            )
            .to_lowercase();
        }
    }
    text
}
