//! The mutants of the model, the scheduler and the controller, each of which disables one guard.

mutants::mutations! {
    use crate::entity::{Shard, ShardId};
    use crate::state::State;

    /// A deliberate bug that the invariant checks must detect.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mutation {
        /// A consumer gets as little time to release a shard as a broker.
        ConsumersStepDown,
        /// A consumer loses its commit to a member that has left without starting the shard.
        ReturnedShardGetsEpoch,
        /// The poll limit stays, although it evicts every holder of a shard.
        PollLimitStays,
        /// Nothing tells that retention has deleted records that a consumer group had not read.
        LossesIgnored,
        /// A lag counts as growing whenever its samples rise.
        GrowthByTrendAlone,
        /// Any ISR member may be elected, even a dead one.
        SuccessorUnchecked,
        /// An unclean election compares logs by length first, then by last epoch.
        LongestLogWins,
        /// Reports with a stale broker epoch are accepted.
        BrokerEpochUnchecked,
        /// ISR reports with a stale shard epoch are accepted.
        ShardEpochUnchecked,
        /// Reports of earlier leaders are accepted.
        LeaderEpochUnchecked,
        /// A fenced broker can join an ISR.
        FencedJoins,
        /// A restarted broker counts as intact even after an unclean shutdown.
        UncleanKeepsLogs,
        /// A broker serves again before its failover is complete.
        ServesBeforeElections,
        /// A shard that loses its leader forgets its eligible leader replicas.
        LastCopiesForgotten,
        /// Replicas that left the ISR stay eligible while others commit without them.
        EligibleForEver,
        /// The epochs of a new shard begin at 1.
        EpochsBeginAgain,
        /// A change of leader leaves the leader epoch as it is.
        LeaderEpochKept,
        /// A move does not wait for the new replica to be in sync.
        RemovesBeforeCaughtUp,
        /// Elections are proposed only once, when the broker is fenced.
        FailoverOnce,
        /// The move limits ignore moves that are already running.
        LimitsForgotten,
        /// A second process may replace a live broker.
        SecondProcessAccepted,
        /// An ended operator can end again.
        EndsTwice,
        /// Raising `min_isr` does not invalidate ISR proposals based on the old value.
        LeadersAskedUnheard,
        /// Leaders commit without waiting for ISR members that have not fetched yet. Lives in the test brokers.
        WatermarkSkipsSilent,
        /// A new leader does not wait for the live old leader to step down.
        LeadsUnheard,
        /// A durable broker stays eligible whatever data directory it returns with.
        DirectoryUnchecked,
        /// A follower's report deposes a leader that the center hears.
        OneReportSuffices,
        /// A leader that the center hears loses a shard although one of its followers hears it too.
        AnyFollowersSuffice,
        /// A disk without a report has room for anything.
        UnknownIsEmpty,
        /// No plan is made while a broker is away.
        WaitsForAbsentBroker,
        /// A replica waits for room in its own rack, although it may go to another one.
        WaitsForFullRack,
        /// The status of work ignores whether a disk has room.
        StatusIgnoresRoom,
        /// The lower bound includes the replicas on brokers that are down.
        DeadReplicasInBound,
        /// A change of leader or owner ignores whether the target has the memory.
        LeadsWithoutMemory,
        /// A shard that has just moved needs only the memory that it reports.
        MovedShardStaysSmall,
        /// A failover ignores how far asynchronous replicas are.
        PositionsIgnored,
        /// A successor does not wait for the last records of a live asynchronous leader.
        HandoverSkipsCatchUp,
        /// An unclean election gives a tie to the first replica, even if that was out of sync.
        TiesGoByOrder,
        /// A broker that sends heartbeats is trusted.
        NeverSuspects,
        /// The forecast of the next failure asks only whether a shard would get a leader.
        ForecastIgnoresMinIsr,
        /// `fence_percent` holds back fences, and with them failovers.
        FreezeDelaysFences,
        /// A broker gets leaderships until it is fenced.
        ElectsSilent,
        /// A rolling restart stops a broker that shards need.
        RestartUnchecked,
        /// A job that exits counts only while its worker reports it as failing.
        LateCrashesIgnored,
        /// The failover of a fenced broker waits only three seconds for silent ones.
        SilenceWaitExpires,
        /// A restarted broker leaves its ISRs, although their other members have not been heard since its crash.
        RestartIgnoresUnheard,
        /// A returning broker serves while it is eligible to succeed a silent leader.
        ServesBesideSilentLeader,
        /// An eligible replica is elected although another replica's log is ahead, and an eligible one is still away.
        AnyLogIsSecond,
        /// No logs are compared for a shard whose stopping leader has left it without a successor.
        ElectsDuringHandover,
    }

    impl Mutation {
        /// The mutants that need brokers with a load to show.
        pub const OF_LOAD: [Mutation; 5] = [
            Mutation::UnknownIsEmpty,
            Mutation::WaitsForAbsentBroker,
            Mutation::WaitsForFullRack,
            Mutation::StatusIgnoresRoom,
            Mutation::DeadReplicasInBound,
        ];

        /// All other mutants.
        pub const ALL: [Mutation; 21] = [
            Mutation::SuccessorUnchecked,
            Mutation::LongestLogWins,
            Mutation::BrokerEpochUnchecked,
            Mutation::ShardEpochUnchecked,
            Mutation::LeaderEpochUnchecked,
            Mutation::FencedJoins,
            Mutation::UncleanKeepsLogs,
            Mutation::ServesBeforeElections,
            Mutation::LastCopiesForgotten,
            Mutation::EligibleForEver,
            Mutation::EpochsBeginAgain,
            Mutation::LeaderEpochKept,
            Mutation::RemovesBeforeCaughtUp,
            Mutation::FailoverOnce,
            Mutation::LimitsForgotten,
            Mutation::SecondProcessAccepted,
            Mutation::EndsTwice,
            Mutation::LeadersAskedUnheard,
            Mutation::WatermarkSkipsSilent,
            Mutation::LeadsUnheard,
            Mutation::DirectoryUnchecked,
        ];
    }

    /// Overwrites a shard, for a test that needs a state which is hard to reach by commands.
    pub fn plant_shard(state: &mut State, id: ShardId, shard: Shard) {
        state.replace_shard(id, shard);
    }
}
