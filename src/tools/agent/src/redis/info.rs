//! The reply to `INFO`, and the status that follows from it.

use super::{NOWHERE, join_address};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// A replica acknowledges every second. Redis lists one that is cut off as online for another minute.
const SILENT_SECONDS_MAX: i64 = 2;
const KILOBYTE: f64 = 1024.0;

#[derive(Debug)]
pub(super) struct Info(BTreeMap<String, String>);

impl Info {
    pub(super) fn parse(reply: &str) -> Info {
        let fields = reply.lines().filter_map(|line| line.split_once(':'));
        Info(
            fields
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    fn fraction(&self, name: &str) -> f64 {
        self.text(name).parse().unwrap_or_default()
    }

    /// The values of the fields `PREFIX0`, `PREFIX1` and so on.
    fn numbered(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        let is_numbered = move |name: &str| {
            name.strip_prefix(prefix)
                .is_some_and(|rest| rest.parse::<u32>().is_ok())
        };
        self.0
            .iter()
            .filter(move |(name, _)| is_numbered(name))
            .map(|(_, value)| value.as_str())
    }

    /// The host and port of its primary; `None` if it is one.
    pub(super) fn source(&self) -> Option<(&str, &str)> {
        (self.text("role") != "master")
            .then(|| (self.text("master_host"), self.text("master_port")))
    }

    pub(super) fn is_linked(&self) -> bool {
        self.text("master_link_status") == "up"
    }

    pub(super) fn offset(&self) -> u64 {
        self.number("master_repl_offset")
    }

    pub(super) fn replication_id(&self) -> &str {
        self.text("master_replid")
    }

    /// The replication id that its own continues, and the last offset under that one.
    pub(super) fn former_history(&self) -> (&str, u64) {
        let end = self.number("second_repl_offset").saturating_sub(1);
        (self.text("master_replid2"), end)
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.number("repl_backlog_active") > 0
    }

    /// Whether it writes an append-only file.
    pub(super) fn has_log(&self) -> bool {
        self.number("aof_enabled") > 0
    }

    /// Whether that file has commands after its base.
    pub(super) fn has_logged_writes(&self) -> bool {
        self.number("aof_current_size") > self.number("aof_base_size")
    }

    /// Whether that file awaits no rewrite.
    pub(super) fn is_log_settled(&self) -> bool {
        self.has_log()
            && !self.is_copying()
            && !self.is_rewriting()
            && self.number("aof_rewrite_scheduled") == 0
            && self.text("aof_last_bgrewrite_status") != "err"
    }

    pub(super) fn is_rewriting(&self) -> bool {
        self.number("aof_rewrite_in_progress") > 0
    }

    pub(super) fn has_failed_log_write(&self) -> bool {
        self.text("aof_last_write_status") == "err"
    }

    /// Whether its last write of any file has failed.
    pub(super) fn has_failed_save(&self) -> bool {
        self.disk_problem().is_some()
    }

    /// An upper estimate of the size of a snapshot.
    pub(super) fn size_estimate(&self) -> u64 {
        match self.number("aof_base_size") {
            0 => self.number("used_memory"),
            _ => self.number("aof_current_size"),
        }
    }

    /// Whether it receives or loads a whole data set.
    pub(super) fn is_copying(&self) -> bool {
        self.number("master_sync_in_progress") > 0 || self.is_loading()
    }

    pub(super) fn is_loading(&self) -> bool {
        self.number("loading") > 0
    }

    pub(super) fn has_data(&self) -> bool {
        self.is_loading() || self.numbered("db").next().is_some()
    }

    /// Whether it is a replica that has neither keys nor the word of a primary that there are none.
    pub(super) fn awaits_data(&self) -> bool {
        self.is_loading() || !self.has_data() && self.source().is_some() && !self.is_linked()
    }

    /// Whether it has no keys, and no history from which it could resume.
    pub(super) fn is_pristine(&self) -> bool {
        !self.has_data() && self.offset() == 0
    }

    pub(super) fn cpu_seconds(&self) -> f64 {
        self.fraction("used_cpu_sys") + self.fraction("used_cpu_user")
    }

    pub(super) fn disk_problem(&self) -> Option<String> {
        // A rewrite keeps the status of the one before until it ends.
        let rewrite =
            (self.has_log() && !self.is_rewriting()).then_some("aof_last_bgrewrite_status");
        let failed = ["aof_last_write_status", "rdb_last_bgsave_status"]
            .into_iter()
            .chain(rewrite)
            .find(|name| self.text(name) == "err")?;
        Some(format!(
            "Redis cannot write to its disk ({failed}:err); see its log"
        ))
    }

    /// The offset that each connected replica has acknowledged, by address.
    fn followers(&self) -> Map<String, Value> {
        let followers = self.numbered("slave").filter_map(|line| {
            let fields: BTreeMap<&str, &str> = line
                .split(',')
                .filter_map(|field| field.split_once('='))
                .collect();
            // Redis subtracts the readings of two clocks, so the lag can be negative.
            let lag: i64 = fields.get("lag")?.parse().ok()?;
            let offset: u64 = fields.get("offset")?.parse().ok()?;
            let address = join_address(fields.get("ip")?, fields.get("port")?);
            (*fields.get("state")? == "online" && lag <= SILENT_SECONDS_MAX)
                .then_some((address, offset.into()))
        });
        followers.collect()
    }

    /// Without `epoch` and `position`.
    pub(super) fn shard_status(&self, millicores: f64) -> Value {
        let leader = self.source().filter(|source| *source != NOWHERE);
        json!({
            "leading": self.source().is_none(),
            "following": self.is_linked() || self.is_copying(),
            "leader": leader.map(|(host, port)| join_address(host, port)),
            "has_data": self.has_data(),
            "followers": self.followers(),
            "problem": self.disk_problem(),
            "load": {
                "cpu_millicores": millicores,
                "memory_bytes": self.number("used_memory"),
                "requests_per_second": self.number("instantaneous_ops_per_sec"),
                "bytes_in_per_second": KILOBYTE * self.fraction("instantaneous_input_kbps"),
                "bytes_out_per_second": KILOBYTE * self.fraction("instantaneous_output_kbps"),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_that_acknowledge_are_followers() {
        let info = Info::parse(
            "role:master\r\nslave_expires_tracked_keys:0\r\n\
             slave0:ip=fd00::2,port=1,state=online,offset=7,lag=0\r\n\
             slave1:ip=cache-3,port=1,state=online,offset=8,lag=1,type=replica\r\n\
             slave2:ip=10.0.0.4,port=1,state=wait_bgsave,offset=0,lag=0\r\n\
             slave4:ip=10.0.0.6,port=1,state=online,offset=9,lag=-1\r\n\
             slave3:ip=10.0.0.5,port=1,state=online,offset=8,lag=30\r\n",
        );
        assert_eq!(
            Value::from(info.followers()),
            json!({"[fd00::2]:1": 7, "cache-3:1": 8, "10.0.0.6:1": 9})
        );
    }
}
