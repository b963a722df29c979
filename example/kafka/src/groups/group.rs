//! One consumer group in Kafka's classic protocol. It does no I/O.
//!
//! In a rebalance, all members join. The oldest one then gets their subscriptions and assigns the partitions, and each
//! member gets its part with its sync. Before that, the group is [stored](StoredGroup).

mod description;
mod stored;

use std::collections::HashMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;

pub use stored::StoredGroup;
use stored::Unstored;

/// A new group waits until no further member has joined for this long.
const FIRST_DELAY: Duration = Duration::from_secs(3);
/// As Kafka's `offsets.retention.check.interval.ms`, after which it forgets an empty group without offsets.
const EMPTY_TIME: Duration = Duration::from_secs(600);
const SESSION_MS: RangeInclusive<i32> = 1_000..=1_800_000;
const MEMBERS_MAX: usize = 1_000;
/// From this version of JoinGroup on, a client gets its id first, so that its retries do not add members.
const TWO_STEP_VERSION: i16 = 4;

type Reply<T> = oneshot::Sender<Result<T, ResponseError>>;
pub type Awaited<T> = oneshot::Receiver<Result<T, ResponseError>>;

pub struct Caller {
    pub client_id: StrBytes,
    pub host: IpAddr,
    pub version: i16,
}

#[derive(Default)]
pub struct Group {
    phase: Phase,
    generation: i32,
    /// The protocol type of the last generation.
    protocol_type: Option<StrBytes>,
    protocol: StrBytes,
    /// The leader, and then the others by age.
    members: Vec<Member>,
    /// Until when each id that was given out may join.
    invited: HashMap<StrBytes, Instant>,
    /// Counts the states that were to be stored.
    revision: u64,
    unstored: Option<Unstored>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Unused,
    Empty {
        since: Instant,
    },
    Joining {
        not_before: Instant,
        deadline: Instant,
    },
    Syncing {
        deadline: Instant,
    },
    Stable,
}

struct Member {
    /// Its last join, with its id.
    request: JoinGroupRequest,
    caller: Caller,
    heard: Instant,
    assignment: Bytes,
    joining: Option<Reply<JoinGroupResponse>>,
    /// The response to a join without a rebalance, until the group is stored.
    rejoined: Option<JoinGroupResponse>,
    syncing: Option<Reply<Bytes>>,
}

fn answer<T>(reply: &mut Option<Reply<T>>, result: Result<T, ResponseError>) {
    if let Some(reply) = reply.take() {
        let _ = reply.send(result);
    }
}

fn is_open<T>(reply: &Option<Reply<T>>) -> bool {
    reply.as_ref().is_some_and(|reply| !reply.is_closed())
}

impl Member {
    fn new(request: JoinGroupRequest, caller: Caller, now: Instant) -> Member {
        Member {
            request,
            caller,
            heard: now,
            assignment: Bytes::new(),
            joining: None,
            rejoined: None,
            syncing: None,
        }
    }

    fn subscription(&self, protocol: &StrBytes) -> Option<Bytes> {
        let offered = self
            .request
            .protocols
            .iter()
            .find(|offered| offered.name == *protocol)?;
        Some(offered.metadata.clone())
    }

    fn session(&self) -> Duration {
        Duration::from_millis(self.request.session_timeout_ms as u64)
    }

    fn rebalance_time(&self) -> Duration {
        u64::try_from(self.request.rebalance_timeout_ms)
            .map_or(self.session(), Duration::from_millis)
    }

    fn dismiss(mut self, error: ResponseError) {
        answer(&mut self.joining, Err(error));
        answer(&mut self.syncing, Err(error));
    }
}

impl Group {
    pub fn exists(&self) -> bool {
        self.phase != Phase::Unused
    }

    pub fn is_unused(&self) -> bool {
        !self.exists() && self.invited.is_empty() && self.unstored.is_none()
    }

    /// Forgets a group without members.
    pub fn delete(&mut self) -> Result<(), ResponseError> {
        if !self.members.is_empty() {
            return Err(ResponseError::NonEmptyGroup);
        }
        (self.phase, self.generation) = (Phase::Unused, 0);
        self.begin_store();
        Ok(())
    }

    /// Responds to the members that wait for a stable group.
    fn answer_members(&mut self) {
        if self.phase != Phase::Stable || self.awaits_store() {
            return;
        }
        for member in &mut self.members {
            if let Some(response) = member.rejoined.take() {
                answer(&mut member.joining, Ok(response));
            }
            answer(&mut member.syncing, Ok(member.assignment.clone()));
        }
    }

    /// A static member is known by its instance, and an empty id matches any of its runs.
    fn find(&self, id: &StrBytes, instance: &Option<StrBytes>) -> Result<usize, ResponseError> {
        let found = self.members.iter().position(|member| match instance {
            Some(_) => member.request.group_instance_id == *instance,
            None => member.request.member_id == *id,
        });
        let index = found.ok_or(ResponseError::UnknownMemberId)?;
        if !id.is_empty() && self.members[index].request.member_id != *id {
            return Err(ResponseError::FencedInstanceId);
        }
        Ok(index)
    }

    /// Checks that a request is from a member of this generation, and extends its session.
    fn hear(
        &mut self,
        id: &StrBytes,
        instance: &Option<StrBytes>,
        generation: i32,
        now: Instant,
    ) -> Result<usize, ResponseError> {
        let index = self.find(id, instance)?;
        if generation != self.generation {
            return Err(ResponseError::IllegalGeneration);
        }
        self.members[index].heard = now;
        Ok(index)
    }

    /// Returns the index of a member that joins again.
    fn check_join(&self, request: &JoinGroupRequest) -> Result<Option<usize>, ResponseError> {
        if request.group_id.is_empty() {
            return Err(ResponseError::InvalidGroupId);
        }
        if !SESSION_MS.contains(&request.session_timeout_ms) {
            return Err(ResponseError::InvalidSessionTimeout);
        }
        let known = match self.find(&request.member_id, &request.group_instance_id) {
            Ok(index) => Some(index),
            Err(_) if self.invited.contains_key(&request.member_id) => None,
            Err(error) if !request.member_id.is_empty() => return Err(error),
            Err(_) if self.members.len() + self.invited.len() < MEMBERS_MAX => None,
            Err(_) => return Err(ResponseError::GroupMaxSizeReached),
        };
        let is_common = |protocol| {
            let mut others = self
                .members
                .iter()
                .enumerate()
                .filter(|(index, _)| Some(*index) != known);
            others.all(|(_, other)| {
                other.request.protocol_type == request.protocol_type
                    && other.subscription(protocol).is_some()
            })
        };
        if !request
            .protocols
            .iter()
            .any(|protocol| is_common(&protocol.name))
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        Ok(known)
    }

    /// A member without an id gets `new_id`, perhaps with the error that it must join again.
    pub fn join(
        &mut self,
        request: JoinGroupRequest,
        caller: Caller,
        new_id: StrBytes,
        now: Instant,
    ) -> Result<Awaited<JoinGroupResponse>, ResponseError> {
        let known = self.check_join(&request)?;
        let (reply, awaited) = oneshot::channel();
        let mut member = Member::new(request, caller, now);
        member.joining = Some(reply);
        if member.request.member_id.is_empty() {
            if member.caller.version >= TWO_STEP_VERSION
                && member.request.group_instance_id.is_none()
            {
                self.invited.insert(new_id, now + member.session());
                return Err(ResponseError::MemberIdRequired);
            }
            member.request.member_id = new_id;
        }
        self.invited.remove(&member.request.member_id);
        if let Some(index) = known {
            self.replace(index, member, now);
        } else {
            self.members.push(member);
            if let Phase::Joining {
                not_before,
                deadline,
            } = &mut self.phase
                && now < *not_before
            {
                *not_before = (*deadline).min(now + FIRST_DELAY);
            }
            self.rebalance(now);
        }
        self.tick(now);
        Ok(awaited)
    }

    fn replace(&mut self, index: usize, member: Member, now: Instant) {
        // It names the old id as the leader, so a leader that has restarted does not assign again.
        let response = self.join_response(&member);
        let old = std::mem::replace(&mut self.members[index], member);
        let member = &mut self.members[index];
        let has_restarted = old.request.member_id != member.request.member_id;
        let is_unchanged = old.request.protocols == member.request.protocols;
        let needs_rebalance = match self.phase {
            Phase::Stable if has_restarted => member.subscription(&self.protocol).is_none(),
            // The leader joins again when a topic has changed.
            Phase::Stable => index == 0 || !is_unchanged,
            // The response to its join was lost.
            Phase::Syncing { .. } => has_restarted || !is_unchanged,
            _ => true,
        };
        member.assignment = old.assignment.clone();
        if needs_rebalance {
            self.rebalance(now);
        } else if has_restarted {
            // The next coordinator would fence an id that is not stored.
            member.rejoined = Some(response);
            self.begin_store();
        } else {
            answer(&mut member.joining, Ok(response));
        }
        old.dismiss(if has_restarted {
            ResponseError::FencedInstanceId
        } else {
            ResponseError::RebalanceInProgress
        });
    }

    fn rebalance_deadline(&self, now: Instant) -> Instant {
        now + self
            .members
            .iter()
            .map(Member::rebalance_time)
            .max()
            .unwrap_or_default()
    }

    fn rebalance(&mut self, now: Instant) {
        let deadline = self.rebalance_deadline(now);
        if self.members.is_empty() {
            self.phase = Phase::Empty { since: now };
            return self.begin_store();
        }
        self.phase = match self.phase {
            Phase::Joining { .. } => return,
            Phase::Unused | Phase::Empty { .. } => Phase::Joining {
                not_before: deadline.min(now + FIRST_DELAY),
                deadline,
            },
            Phase::Syncing { .. } | Phase::Stable => Phase::Joining {
                not_before: now,
                deadline,
            },
        };
        for member in &mut self.members {
            member.rejoined = None;
            answer(&mut member.syncing, Err(ResponseError::RebalanceInProgress));
        }
    }

    /// Removes the members that are silent or late, and ends the joining once all others are there. A static member
    /// that is late for the joining stays for its session.
    pub fn tick(&mut self, now: Instant) {
        self.invited.retain(|_, deadline| now < *deadline);
        if matches!(self.phase, Phase::Empty { since } if since + EMPTY_TIME <= now) {
            let _ = self.delete();
        }
        let is_join_over = matches!(self.phase, Phase::Joining { deadline, .. } if deadline <= now);
        let is_sync_over = matches!(self.phase, Phase::Syncing { deadline } if deadline <= now);
        let count = self.members.len();
        self.members.retain_mut(|member| {
            if is_open(&member.joining) || is_open(&member.syncing) {
                member.heard = now;
                return true;
            }
            let is_static = member.request.group_instance_id.is_some();
            let is_late = is_sync_over || is_join_over && !is_static;
            !is_late && now < member.heard + member.session()
        });
        if self.members.len() < count {
            self.rebalance(now);
        }
        let has_waited =
            matches!(self.phase, Phase::Joining { not_before, .. } if not_before <= now);
        let has_joined = |member: &Member| member.joining.is_some();
        if has_waited
            && (is_join_over || self.members.iter().all(has_joined))
            && let Some(leader) = self.members.iter().position(has_joined)
        {
            self.members[..=leader].rotate_right(1);
            self.begin_generation(now);
        }
    }

    fn begin_generation(&mut self, now: Instant) {
        let mut preferred = self.members[0]
            .request
            .protocols
            .iter()
            .map(|protocol| &protocol.name);
        let common = preferred.find(|name| {
            self.members
                .iter()
                .all(|member| member.subscription(name).is_some())
        });
        self.protocol = common.cloned().unwrap_or_default();
        self.protocol_type = Some(self.protocol_type());
        self.generation += 1;
        self.phase = Phase::Syncing {
            deadline: self.rebalance_deadline(now),
        };
        for index in 0..self.members.len() {
            let response = self.join_response(&self.members[index]);
            answer(&mut self.members[index].joining, Ok(response));
        }
    }

    fn join_response(&self, member: &Member) -> JoinGroupResponse {
        let response = JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_name(Some(self.protocol.clone()))
            .with_leader(self.members[0].request.member_id.clone())
            .with_member_id(member.request.member_id.clone());
        if response.leader != response.member_id {
            return response;
        }
        let members = self.members.iter().map(|member| {
            JoinGroupResponseMember::default()
                .with_member_id(member.request.member_id.clone())
                .with_group_instance_id(member.request.group_instance_id.clone())
                .with_metadata(member.subscription(&self.protocol).unwrap_or_default())
        });
        response.with_members(members.collect())
    }

    pub fn sync(
        &mut self,
        request: &SyncGroupRequest,
        now: Instant,
    ) -> Result<Awaited<Bytes>, ResponseError> {
        let index = self.heartbeat(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id,
            now,
        )?;
        let (reply, awaited) = oneshot::channel();
        self.members[index].syncing = Some(reply);
        if index == 0 && self.phase != Phase::Stable {
            self.phase = Phase::Stable;
            for member in &mut self.members {
                let own = request
                    .assignments
                    .iter()
                    .find(|given| given.member_id == member.request.member_id);
                member.assignment = own
                    .map(|given| given.assignment.clone())
                    .unwrap_or_default();
            }
            self.begin_store();
        }
        self.answer_members();
        Ok(awaited)
    }

    /// Returns the member's index.
    pub fn heartbeat(
        &mut self,
        id: &StrBytes,
        instance: &Option<StrBytes>,
        generation: i32,
        now: Instant,
    ) -> Result<usize, ResponseError> {
        let index = self.hear(id, instance, generation, now)?;
        match self.phase {
            Phase::Joining { .. } => Err(ResponseError::RebalanceInProgress),
            _ => Ok(index),
        }
    }

    /// A member may still commit before it joins again. Others may commit only while there is no member.
    pub fn check_commit(
        &mut self,
        id: &StrBytes,
        instance: &Option<StrBytes>,
        generation: i32,
        now: Instant,
    ) -> Result<(), ResponseError> {
        if generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        self.hear(id, instance, generation, now)?;
        match self.phase {
            Phase::Syncing { .. } => Err(ResponseError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub fn leave(
        &mut self,
        id: &StrBytes,
        instance: &Option<StrBytes>,
        now: Instant,
    ) -> Result<(), ResponseError> {
        if self.invited.remove(id).is_none() {
            self.members
                .remove(self.find(id, instance)?)
                .dismiss(ResponseError::UnknownMemberId);
            self.rebalance(now);
        }
        Ok(())
    }

    pub fn protocol_type(&self) -> StrBytes {
        let current = self
            .members
            .first()
            .map(|first| &first.request.protocol_type);
        let known = current.or(self.protocol_type.as_ref());
        known.cloned().unwrap_or("consumer".into())
    }
}
