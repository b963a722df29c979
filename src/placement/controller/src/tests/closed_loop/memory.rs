//! Fleets that also report CPU and memory, and the check that no move overfills a broker's memory.

use super::checks::NEWS_MS;
use super::events::{self, Event, pick};
use crate::tests::fleet::Fleet;
use placement_model::entity::*;

const MEMORY: u64 = 8_000_000_000;
const MILLICORES: u64 = 64_000;

pub(super) fn draw_fleet(seed: u64) -> Fleet {
    let mut fleet = events::draw_fleet(seed);
    fleet.growth_ms = pick(&mut fleet, &[0, 20_000, 50_000]);
    for broker in fleet.machines.keys().copied().collect::<Vec<_>>() {
        equip(&mut fleet, broker);
    }
    for load in fleet.loads.values_mut() {
        load.leader.memory = MEMORY / (10 + fleet.random.below(60));
        load.follower.memory = load.leader.memory / (1 + fleet.random.below(3));
        load.leader.cpu = MILLICORES / (15 + fleet.random.below(100));
    }
    let fullest = fleet
        .utilization()
        .values()
        .map(|used| used.memory)
        .max()
        .unwrap_or(0);
    let wanted = pick(&mut fleet, &[300, 600, 780]);
    for load in fleet
        .loads
        .values_mut()
        .flat_map(|load| [&mut load.leader, &mut load.follower])
    {
        load.memory = load.memory * wanted / (fullest + 1);
    }
    fleet
}

pub(super) fn equip(fleet: &mut Fleet, broker: BrokerId) {
    fleet.machine(broker).capacity.memory = MEMORY * pick(fleet, &[1, 1, 2]);
    fleet.machine(broker).capacity.cpu = MILLICORES * pick(fleet, &[1, 2]);
}

impl Fleet {
    pub(super) fn has_memory(&self) -> bool {
        self.machines
            .values()
            .any(|machine| machine.capacity.memory > 0)
    }
}

#[derive(Default)]
pub(super) struct Guard {
    /// Until then the center cannot know the true memory.
    excused_until: Millis,
    /// Until then a new leader of the center may not have heard from every broker.
    new_until: Millis,
}

impl Guard {
    pub(super) fn note(&mut self, fleet: &Fleet, event: &Event) {
        if *event == Event::CenterElects {
            self.new_until = fleet.now + NEWS_MS;
        }
        let is_growing = fleet
            .moved
            .last()
            .is_some_and(|moved| fleet.now < moved.time + fleet.growth_ms + NEWS_MS);
        // A new leader of the center does not know how large a shard was before it moved.
        if matches!(event, Event::MemoryFills(..)) || *event == Event::CenterElects && is_growing {
            self.excuse(fleet);
        }
    }

    fn excuse(&mut self, fleet: &Fleet) {
        self.excused_until = fleet.now + fleet.growth_ms + NEWS_MS;
    }

    /// Runs the fleet for a second, in which only a failover may take a broker over the low watermark.
    pub(super) fn run_second(&mut self, fleet: &mut Fleet) -> Result<(), String> {
        let brokers = fleet.machines.keys().filter(|_| fleet.has_memory());
        let before: Vec<_> = brokers
            .map(|broker| (*broker, fleet.memory_when_grown(*broker)))
            .collect();
        let down: Vec<BrokerId> = fleet
            .machines
            .keys()
            .copied()
            .filter(|broker| !fleet.serves(*broker))
            .collect();
        let moves = fleet.moved.len();
        fleet.run(1);
        if fleet
            .machines
            .values()
            .any(|machine| !machine.sends_reports || machine.unmeasured == Some(Resource::Memory))
        {
            self.excuse(fleet);
        }
        // The full size of a shard stays unknown if its leader dies before it reports, or if it moves on while it
        // grows.
        let moves_on =
            fleet.now <= self.excused_until && fleet.growth_ms > 0 && fleet.moved.len() > moves;
        if moves_on || fleet.now < self.new_until && !down.is_empty() {
            self.excuse(fleet);
        }
        for (broker, before) in before {
            let after = fleet.memory_when_grown(broker);
            let arrived: Vec<_> = fleet.moved[moves..]
                .iter()
                .filter(|moved| moved.to == broker)
                .collect();
            let is_failover = down.contains(&broker)
                || arrived
                    .iter()
                    .any(|moved| moved.copied.is_none() && down.contains(&moved.from));
            let permille = after * 1_000 / fleet.machines[&broker].capacity.memory;
            if after > before && permille > 800 && !is_failover && fleet.now > self.excused_until {
                return Err(format!(
                    "a move takes memory over the watermark, to {permille} on {broker}: {arrived:?}"
                ));
            }
        }
        Ok(())
    }
}
