//! Health checks for load balancers and Kubernetes, and metrics. Anyone may ask, so they name no shard, address or
//! error.

use crate::assignment::ShardName;
use crate::endpoint::{Answer, Published};
use crate::hook::Kind;
use crate::readiness::{self, Condition};
use crate::session::Session;
use crate::slot::{Role, Slot};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use percent_encoding::percent_decode_str;

const TEXT: &str = "text/plain; charset=utf-8";
const USAGE: &str =
    "GET /leader/GROUP/N, /follower/GROUP/N, /isr/GROUP/N, /livez, /readyz or /metrics\n";

/// Answers a request to `health_listen`.
pub fn respond(request: &Parts, published: &Published) -> Answer {
    // HAProxy's default is OPTIONS.
    if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(&request.method) {
        return (StatusCode::METHOD_NOT_ALLOWED, TEXT, USAGE.to_owned());
    }
    let session = published.session();
    let passes = match request.uri.path() {
        "/metrics" => {
            return (
                StatusCode::OK,
                "text/plain; version=0.0.4",
                metrics(published),
            );
        }
        "/livez" => true,
        "/readyz" => session.is_some_and(|it| it.lease.allows_leading()),
        path => {
            let Some((roles, name)) = shard_check(path) else {
                return (StatusCode::NOT_FOUND, TEXT, USAGE.to_owned());
            };
            let role =
                session.and_then(|it| Some(serving_role(&it, it.slots.borrow().get(&name)?)));
            role.is_some_and(|it| roles.contains(&it))
        }
    };
    match passes {
        true => (StatusCode::OK, TEXT, "yes\n".to_owned()),
        false => (StatusCode::SERVICE_UNAVAILABLE, TEXT, "no\n".to_owned()),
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

/// The role in which clients may use a shard now: the program has it, and the center still wants it.
fn serving_role(session: &Session, slot: &Slot) -> Role {
    let assignment = slot.assignment.borrow();
    let Some(assignment) = assignment
        .as_ref()
        .filter(|it| slot.id.get() == Some(it.record.id()))
    else {
        return Role::Stopped;
    };
    let has_role = match slot.role.get() {
        Role::Leader => {
            assignment.leads
                && slot.leading_since.borrow().is_some()
                && (session.config.hook(Kind::Ready).is_none()
                    || slot.probed.borrow().0 == Condition::Ready)
        }
        _ => !assignment.leads && assignment.shard.isr.contains(&session.config.node),
    };
    let works = session.lease.allows_leading()
        && !*session.program.is_offline.borrow()
        && slot.condition.get().0 < Condition::Failing;
    if has_role && works {
        slot.role.get()
    } else {
        Role::Stopped
    }
}

fn metrics(published: &Published) -> String {
    let session = published.session();
    let lease = session
        .as_ref()
        .filter(|it| it.lease.is_exclusive())
        .map(|it| it.lease.remaining());
    let mut shards = Vec::new();
    if let Some(session) = &session {
        let slots = session.slots.borrow();
        shards.extend(slots.values().map(|it| {
            (
                it.role.get(),
                readiness::of(session, it).0.min(Condition::Failing),
            )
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
        lease.unwrap_or_default().as_secs_f64(),
    );
    for role in [Role::Leader, Role::Follower, Role::Stopped] {
        for state in [Condition::Ready, Condition::Starting, Condition::Failing] {
            let count = shards.iter().filter(|it| **it == (role, state)).count();
            text += &format!(
                "placement_agent_shards{{role=\"{role:?}\",state=\"{state:?}\"}} {count}\n"
            )
            .to_lowercase();
        }
    }
    text
}
