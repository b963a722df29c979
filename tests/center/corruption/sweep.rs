//! Flips one byte at a time across the files of a killed member. In every case the member must either serve all
//! acknowledged writes or report corruption. `CORRUPTION_FLIPS` sets the flips per file, `CORRUPTION_SEED` the seed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::random::{Random, count_from, seed_from};
use harness::{Cluster, Server, wait};

use super::helpers::*;

/// Keys flushed to table files, and total keys; the rest are only in the write-ahead log.
const FLUSHED: u64 = 40;
const KEYS: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    AllWritesPresent,
    RefusedToStart,
    CorruptAlarm,
}

/// Files (relative to the data directory) and offsets to flip.
fn flip_targets(data: &Path) -> Result<Vec<(PathBuf, u64)>> {
    let mut random = Random::new(seed_from("CORRUPTION_SEED"));
    let flips = count_from("CORRUPTION_FLIPS", 0);
    let mut flip_targets = Vec::new();
    for file in [files(&data.join("raft"))?, files(&data.join("state"))?].concat() {
        let name = file.file_name().context("a name")?.to_string_lossy();
        // A WAL file is mostly padding, so most flips target its used part, up to just past the last write.
        let in_use = position(&file, &value(KEYS - 1))?.map(|at| (at + 200, (5 * flips).max(3)));
        let is_data =
            name.ends_with(".sst") || name.ends_with(".blob") || name.starts_with("MANIFEST");
        let count = match flips {
            0 => u64::from(is_data && random.below(3) == 0),
            _ if is_data => flips,
            _ => flips.div_ceil(10),
        };
        let length = fs::metadata(&file)?.len();
        for (end, count) in in_use.into_iter().chain([(length, count)]) {
            let relative = file.strip_prefix(data)?;
            flip_targets
                .extend((0..count).map(|_| (relative.to_owned(), random.below(end.min(length)))));
        }
    }
    Ok(flip_targets)
}

/// Classifies how a member with a flipped byte starts. Fails if a read misses a write.
async fn outcome(server: &mut Server) -> Result<Outcome> {
    let end = Instant::now() + DEADLINE;
    loop {
        if server.process().ended()?.is_some() {
            expect_corruption_exit(server)?;
            return Ok(Outcome::RefusedToStart);
        }
        let read = values(server).await;
        if is_corrupt(&read) {
            return Ok(Outcome::CorruptAlarm);
        }
        if let Ok(found) = &read {
            ensure!(
                *found == Vec::from_iter((0..KEYS).map(value)),
                "it serves {} keys: {found:?}",
                found.len()
            );
            return Ok(Outcome::AllWritesPresent);
        }
        ensure!(
            Instant::now() < end,
            "{read:?}: {}",
            server.process().printed()
        );
        wait::back_off().await;
    }
}

/// Counts by directory and kind of file.
#[derive(Default)]
struct Counts(BTreeMap<(String, Outcome), u64>);

impl Counts {
    fn add(&mut self, file: &Path, outcome: Outcome) {
        let kind = file
            .to_string_lossy()
            .replace(|c: char| c.is_ascii_digit() || c == '-', "");
        *self.0.entry((kind, outcome)).or_default() += 1;
    }

    fn report(&self, title: &str) {
        println!("{title}: {} flips", self.0.values().sum::<u64>());
        for ((kind, outcome), count) in &self.0 {
            println!("  {kind:16} {outcome:?}: {count}");
        }
        let is_refusal = |(_, outcome): &(String, Outcome)| *outcome != Outcome::AllWritesPresent;
        assert!(self.0.keys().any(is_refusal), "no flip hit data in use");
    }
}

fn saved(server: &Server) -> PathBuf {
    server.dir().join("saved")
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn flipped_byte_loses_no_write_on_single_member() -> Result<()> {
        let mut server = Server::center()?;
        put(&server, 0..FLUSHED).await?;
        server.stop()?;
        server.restart()?;
        put(&server, FLUSHED..KEYS).await?;
        server.kill()?;
        copy(&server.data(), &saved(&server))?;
        let mut counts = Counts::default();
        for (file, at) in flip_targets(&saved(&server))? {
            server.kill()?;
            copy(&saved(&server), &server.data())?;
            flip(&server.data().join(&file), at)?;
            server.respawn()?;
            let outcome = outcome(&mut server).await;
            counts.add(
                &file,
                outcome.with_context(|| format!("{} at {at}", file.display()))?,
            );
        }
        counts.report("one member");
        Ok(())
    }

    /// The leader stays down and the third member lacks the last writes, so only the corrupt member has them.
    #[tokio::test(flavor = "multi_thread")]
    async fn flipped_byte_loses_no_write_in_cluster() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let leader = cluster.leader(DEADLINE)?;
        let (corrupt, lagging) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        put(cluster.member(leader)?, 0..FLUSHED).await?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        cluster.stop(corrupt)?;
        cluster.restart(corrupt)?;
        cluster.kill(lagging)?;
        put(cluster.member(leader)?, FLUSHED..KEYS).await?;
        for id in [corrupt, leader, lagging] {
            cluster.kill(id)?;
            copy(&cluster.member(id)?.data(), &saved(cluster.member(id)?))?;
        }
        let mut counts = Counts::default();
        for (file, at) in flip_targets(&saved(cluster.member(corrupt)?))? {
            for id in [corrupt, lagging] {
                cluster.kill(id)?;
                copy(&saved(cluster.member(id)?), &cluster.member(id)?.data())?;
            }
            flip(&cluster.member(corrupt)?.data().join(&file), at)?;
            cluster.respawn(lagging)?;
            cluster.respawn(corrupt)?;
            let outcome = outcome(cluster.member_mut(corrupt)?).await;
            counts.add(
                &file,
                outcome.with_context(|| format!("{} at {at}", file.display()))?,
            );
        }
        counts.report("one of three members");
        Ok(())
    }
}
