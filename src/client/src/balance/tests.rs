//! Load distribution of each policy, with its required bounds.

use super::*;
use std::collections::BTreeMap;

fn targets(weights: &[u32]) -> Vec<Target<usize>> {
    let target =
        |(index, weight): (usize, &u32)| Target::new(format!("node-{index}"), *weight, index);
    weights.iter().enumerate().map(target).collect()
}

fn balancer(policy: Policy, weights: &[u32]) -> Balancer<usize> {
    let balancer = Balancer::with_seed(policy, 42);
    balancer.update(targets(weights));
    balancer
}

fn source(number: u32) -> [u8; 4] {
    number.to_le_bytes()
}

/// Picks an instance for each source and keeps all requests outstanding.
fn assigned(balancer: &Balancer<usize>, sources: u32) -> Vec<Picked<usize>> {
    let pick = |number| balancer.pick(&source(number)).expect("there are some");
    (0..sources).map(pick).collect()
}

fn counts(picked: &[Picked<usize>]) -> Vec<f64> {
    let mut counts = BTreeMap::new();
    for instance in picked {
        *counts.entry(instance.value).or_insert(0.0) += 1.0;
    }
    counts.into_values().collect()
}

/// Largest relative deviation of an instance's share from its weight.
fn deviation(picked: &[Picked<usize>], weights: &[u32]) -> f64 {
    let sum: u32 = weights.iter().sum();
    let fair = |weight: &u32| picked.len() as f64 * f64::from(*weight) / f64::from(sum);
    let shares = counts(picked).into_iter().zip(weights.iter().map(fair));
    shares
        .map(|(count, fair)| (count / fair - 1.0).abs())
        .fold(0.0, f64::max)
}

#[test]
fn shares_match_weights_within_two_percent() {
    let weights = [100, 50, 25, 10, 1];
    for policy in [Policy::WeightedRoundRobin, Policy::LeastOutstanding] {
        let picked = assigned(&balancer(policy, &weights), 100_000);
        let deviation = deviation(&picked, &weights);
        println!("{policy:?}: {:.3} % off at most", 100.0 * deviation);
        assert!(deviation < 0.02, "{policy:?}: {deviation}");
    }
}

#[test]
fn hash_policies_approximate_weights() {
    let weights = [100, 50, 50];
    let picked = assigned(&balancer(Policy::SourceHash, &weights), 90_000);
    assert!(deviation(&picked, &weights) < 0.02, "{:?}", counts(&picked));
    let policy = Policy::ConsistentHash { excess_percent: 10 };
    let picked = assigned(&balancer(policy, &weights), 90_000);
    let over = deviation(&picked, &weights);
    assert!(over < 0.25, "{over}: {:?}", counts(&picked));
    let most = counts(&picked)
        .into_iter()
        .zip([45_000.0, 22_500.0, 22_500.0]);
    for (count, fair) in most {
        assert!(
            count <= 1.1 * fair + 1.0,
            "{count} of {fair}: above the bound"
        );
    }
}

/// Mean and maximum latency with five instances that serve one request at a time, the first ten times slower than the
/// rest. Requests arrive at a steady rate below the total capacity.
fn latencies(policy: Policy) -> (f64, f64) {
    let balancer = balancer(policy, &[100; 5]);
    let service = |index: usize| if index == 0 { 10.0 } else { 1.0 };
    let mut free_at = [0.0_f64; 5];
    let mut in_flight: Vec<(f64, Picked<usize>)> = Vec::new();
    let (mut sum, mut longest) = (0.0, 0.0_f64);
    let requests = 20_000;
    for request in 0..requests {
        let now = f64::from(request) * 0.4;
        in_flight.retain(|(end, _)| *end > now);
        let picked = balancer.pick(b"").expect("there are five");
        let index = picked.value;
        free_at[index] = free_at[index].max(now) + service(index);
        let latency = free_at[index] - now;
        sum += latency;
        longest = longest.max(latency);
        in_flight.push((free_at[index], picked));
    }
    (sum / f64::from(requests), longest)
}

#[test]
fn least_outstanding_beats_round_robin_when_one_instance_is_slow() {
    let (round_robin, longest_round_robin) = latencies(Policy::WeightedRoundRobin);
    let (least, longest_least) = latencies(Policy::LeastOutstanding);
    println!("mean latency: round robin {round_robin:.1}, least outstanding {least:.1}");
    println!("longest: round robin {longest_round_robin:.0}, least outstanding {longest_least:.0}");
    assert!(least * 10.0 < round_robin && longest_least * 10.0 < longest_round_robin);
}

/// Fraction of sources that move when the instances change.
fn moved(policy: Policy, before: &[u32], after: &[u32]) -> f64 {
    let sources = 50_000;
    let balancer = balancer(policy, before);
    let old = assigned(&balancer, sources);
    let old: Vec<usize> = old.into_iter().map(|picked| picked.value).collect();
    balancer.update(targets(after));
    let new = assigned(&balancer, sources);
    let moved = old.iter().zip(&new).filter(|(old, new)| **old != new.value);
    moved.count() as f64 / f64::from(sources)
}

#[test]
fn few_sources_move_when_instances_change() {
    let policy = Policy::ConsistentHash { excess_percent: 25 };
    for instances in [3, 5, 10, 20] {
        let (fewer, more) = (vec![100; instances], vec![100; instances + 1]);
        let bound = 1.0 / (instances + 1) as f64 + 0.05;
        for (what, moved) in [
            ("comes", moved(policy, &fewer, &more)),
            ("goes", moved(policy, &more, &fewer)),
        ] {
            println!(
                "{instances} and one that {what}: {:.1} % move",
                100.0 * moved
            );
            assert!(moved <= bound, "{instances}: {moved} above {bound}");
        }
    }
}

#[test]
fn hot_source_does_not_overload_its_instance() {
    let balancer = balancer(Policy::ConsistentHash { excess_percent: 25 }, &[100; 4]);
    let picked: Vec<_> = (0..100).filter_map(|_| balancer.pick(b"hot")).collect();
    assert!(
        counts(&picked).into_iter().all(|count| count <= 32.0),
        "{:?}",
        counts(&picked)
    );
}

#[test]
fn source_stays_while_its_instance_exists() {
    assert_eq!(moved(Policy::SourceHash, &[100; 4], &[100; 5]), 0.0);
    let moved = moved(Policy::SourceHash, &[100; 5], &[100; 4]);
    assert!((0.18..0.22).contains(&moved), "only the fifth's: {moved}");
}

#[test]
fn clients_start_at_different_instances() {
    for policy in [Policy::WeightedRoundRobin, Policy::LeastOutstanding] {
        let first = |seed| {
            let balancer = Balancer::with_seed(policy, seed);
            balancer.update(targets(&[100; 10]));
            balancer.pick(b"").expect("there are ten")
        };
        let picked: Vec<Picked<usize>> = (0..10_000).map(|seed| first(mixed(seed))).collect();
        let deviation = deviation(&picked, &[100; 10]);
        assert!(deviation < 0.15, "{policy:?}: {deviation}");
    }
}

#[test]
fn outstanding_counts_survive_update() {
    let balancer = balancer(Policy::LeastOutstanding, &[100, 100]);
    let busy: Vec<_> = (0..10).map(|_| balancer.pick(b"")).collect();
    balancer.update(targets(&[100, 100, 100]));
    let next: Vec<usize> = (0..5)
        .map(|_| std::mem::ManuallyDrop::new(balancer.pick(b"").expect("some")).value)
        .collect();
    assert_eq!(next, [2; 5], "the others are busy");
    drop(busy);
    balancer.update([]);
    assert!(balancer.pick(b"").is_none() && balancer.is_empty());
}
