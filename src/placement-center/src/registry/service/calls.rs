//! Coordination RPCs that consist of one command or one read.

use super::RegistryService;
use super::filter::{Filter, Page};
use super::translate;
use crate::error::ServiceError;
use crate::placement::service::names::node_id;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use registry::entity::Ack;
use registry::{Command, Reply};

/// Default weight of an instance.
const WEIGHT: u32 = 100;
/// Default time for brokers to acknowledge a broadcast.
const BROADCAST_MS: u64 = 30_000;
/// Default time limit for restarting one broker.
const RESTART_MS: u64 = 600_000;
/// Default and maximum page size.
const PAGE: (usize, usize) = (1_000, 10_000);

impl RegistryService {
    pub(crate) async fn register_instance(
        &self,
        request: RegisterInstanceRequest,
        deadline: Deadline,
    ) -> Result<RegisterInstanceResponse, ServiceError> {
        let instance = request
            .instance
            .ok_or(ServiceError::Invalid("instance is required"))?;
        let weight = match instance.weight {
            0 => WEIGHT,
            weight => weight,
        };
        let command = Command::Register(registry::Registration {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            service: instance.service,
            id: instance.id,
            owner: instance.owner.map(translate::owner_from).transpose()?,
            address: instance.address,
            weight: u8::try_from(weight)
                .map_err(|_| ServiceError::Invalid("weight must be from 1 to 100"))?,
            metadata: instance.metadata.into_iter().collect(),
            process: registry::entity::Process {
                id: instance.process_id,
                started: instance.started_ms,
            },
            gather: request.gather,
            incarnation: translate::incarnation_from(&instance.incarnation)?,
        });
        let applied = self.propose_registry(&command, deadline).await?;
        match applied.reply {
            Reply::Registered(epoch) => Ok(RegisterInstanceResponse {
                epoch,
                revision: applied.revision,
            }),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn unregister_instance(
        &self,
        request: UnregisterInstanceRequest,
        deadline: Deadline,
    ) -> Result<UnregisterInstanceResponse, ServiceError> {
        let command = Command::Unregister {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            service: request.service,
            id: request.id,
            epoch: (request.epoch != 0).then_some(request.epoch),
        };
        let revision = self.propose_registry(&command, deadline).await?.revision;
        Ok(UnregisterInstanceResponse { revision })
    }

    pub(crate) async fn set_service(
        &self,
        request: SetServiceRequest,
        deadline: Deadline,
    ) -> Result<SetServiceResponse, ServiceError> {
        let command = Command::SetService {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            name: request.name,
            check: request.check.map(translate::check_from).transpose()?,
            protect: u8::try_from(request.protect_percent)
                .map_err(|_| ServiceError::Invalid("protect_percent must be at most 100"))?,
        };
        let revision = self.propose_registry(&command, deadline).await?.revision;
        Ok(SetServiceResponse { revision })
    }

    pub(crate) async fn add_counter(
        &self,
        request: AddCounterRequest,
        deadline: Deadline,
    ) -> Result<AddCounterResponse, ServiceError> {
        let command = Command::Add {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            name: request.name,
            add: request.add,
            expected: request.expected,
        };
        let applied = self.propose_registry(&command, deadline).await?;
        match applied.reply {
            Reply::Counter(value) => Ok(AddCounterResponse {
                value,
                revision: applied.revision,
            }),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn publish(
        &self,
        request: PublishRequest,
        deadline: Deadline,
    ) -> Result<PublishResponse, ServiceError> {
        let command = Command::Publish {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            subject: request.subject,
            payload: request.payload,
            timeout: match request.timeout_ms {
                0 => BROADCAST_MS,
                time => time,
            },
        };
        let (id, revision) = self.create(&command, deadline).await?;
        Ok(PublishResponse { id, revision })
    }

    pub(crate) async fn acknowledge(
        &self,
        request: AcknowledgeRequest,
        deadline: Deadline,
    ) -> Result<AcknowledgeResponse, ServiceError> {
        let session = self.placement.session(request.session, deadline).await?;
        let command = Command::Acknowledge {
            cluster: session.node.cluster,
            node: session.node.node,
            epoch: session.epoch,
            broadcast: request.broadcast,
            ack: match request.error.is_empty() {
                true => Ack::Applied,
                false => Ack::Failed(request.error),
            },
        };
        let revision = self.propose_registry(&command, deadline).await?.revision;
        Ok(AcknowledgeResponse { revision })
    }

    pub(crate) async fn start_restart(
        &self,
        request: StartRestartRequest,
        deadline: Deadline,
    ) -> Result<StartRestartResponse, ServiceError> {
        let nodes = request.nodes.into_iter().map(node_id);
        let command = Command::StartRestart {
            nodes: nodes.collect::<Result<_, _>>()?,
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            timeout: match request.node_timeout_ms {
                0 => RESTART_MS,
                time => time,
            },
        };
        let (id, revision) = self.create(&command, deadline).await?;
        Ok(StartRestartResponse { id, revision })
    }

    pub(crate) async fn stop_restart(
        &self,
        request: StopRestartRequest,
        deadline: Deadline,
    ) -> Result<StopRestartResponse, ServiceError> {
        let command = Command::StopRestart {
            cluster: self.placement.cluster(request.cluster, deadline).await?,
            restart: request.id,
            reason: request.reason,
        };
        let revision = self.propose_registry(&command, deadline).await?.revision;
        Ok(StopRestartResponse { revision })
    }

    /// Proposes a command that creates a broadcast or a restart. Returns its id and the revision.
    async fn create(
        &self,
        command: &Command,
        deadline: Deadline,
    ) -> Result<(u64, u64), ServiceError> {
        let applied = self.propose_registry(command, deadline).await?;
        match applied.reply {
            Reply::Created(id) => Ok((id, applied.revision)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn list_registry(
        &self,
        request: ListRegistryRequest,
        deadline: Deadline,
    ) -> Result<ListRegistryResponse, ServiceError> {
        let cluster = self.placement.cluster(request.cluster, deadline).await?;
        let filter = Filter::new(request.filter)?;
        let after = request.after.map(translate::key_from).transpose()?;
        let (default, max) = PAGE;
        let limit = match usize::try_from(request.limit) {
            Ok(0) => default,
            Ok(limit) if limit <= max => limit,
            _ => return Err(ServiceError::Invalid("limit must be at most 10000")),
        };
        self.raft.read_barrier(deadline).await?;
        let read =
            |state: &registry::State| (filter.page(state, cluster, after, limit), state.revision());
        let (page, revision) = self.coordination().read(read);
        let Page {
            entries,
            more,
            last,
        } = page;
        let entries = entries
            .iter()
            .map(|(place, entry)| translate::entry(&place.key, entry));
        Ok(ListRegistryResponse {
            entries: entries.collect(),
            more,
            last: last.as_ref().map(translate::entry_id),
            revision,
        })
    }
}
