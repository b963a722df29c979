//! `cluster limits --copy-rate`, `cluster pause-moves` and `cluster resume-moves`, which change broker settings.

use clap::Args;
use host::quantity::Unit;
use indicatif::HumanBytes;
use placement_model::{COPY_RATE, MOVES_PAUSED, UNLIMITED};
use rest_types::clusters::{Settings, SettingsChange};

use super::names::BrokerName;
use super::{ClusterApi, names};
use crate::Error;
use crate::http::response::Response;

/// The value of the setting; `None` removes it.
type Rate = Option<String>;

/// The flags of `cluster limits` for the copy rate.
#[derive(Debug, Args)]
pub struct CopyRate {
    /// Bytes per second that each broker copies in, and out, such as 20MiB; or unlimited; none removes the setting
    #[arg(long, value_name = "RATE", value_parser = rate)]
    copy_rate: Option<Rate>,
    /// Show or change the copy rate of this broker, which overrides the cluster's
    #[arg(long, value_name = "BROKER", conflicts_with_all = ["node_in", "node_out", "rack_in", "total", "replace_after_ms", "operator_timeout_ms"])]
    broker: Option<BrokerName>,
}

fn rate(text: &str) -> Result<Rate, &'static str> {
    match (text, Unit::BytesPerSecond.parse(text)) {
        ("none", _) => Ok(None),
        (UNLIMITED, _) => Ok(Some(UNLIMITED.to_owned())),
        (_, Some(0)) => {
            Err("to stop all copies, use `cluster pause-moves`; for no limit, write unlimited")
        }
        (_, Some(bytes)) => Ok(Some(bytes.to_string())),
        (_, None) => Err("expected a size per second such as 20MiB, unlimited or none"),
    }
}

fn change(
    api: &ClusterApi<'_>,
    broker: u32,
    name: &str,
    value: Option<String>,
) -> Result<Response, Error> {
    api.client.patch(
        &format!("{}/config?node={broker}", api.path),
        &SettingsChange {
            values: [(name.to_owned(), value)].into(),
            expected_version: None,
        },
    )
}

impl CopyRate {
    /// Makes the change, if any, and returns the rate that applies, in bytes per second.
    pub(super) fn run(&self, api: &ClusterApi<'_>) -> Result<Option<u64>, Error> {
        let broker = self
            .broker
            .as_ref()
            .map(|name| names::resolve_id(api, name))
            .transpose()?;
        broker
            .map(|id| api.get::<Response>(&format!("/nodes/{id}")))
            .transpose()?;
        if let Some(rate) = &self.copy_rate {
            change(api, broker.unwrap_or(0), COPY_RATE, rate.clone())?;
        }
        for scope in broker.into_iter().chain([0]) {
            if let Some(rate) = api
                .get::<Settings>(&format!("/config?node={scope}"))?
                .values
                .get(COPY_RATE)
            {
                return Ok(rate.parse().ok());
            }
        }
        Ok(None)
    }
}

pub(super) fn per_second(bytes: u64) -> String {
    format!("{}/s", HumanBytes(bytes))
}

pub(super) fn set_paused(api: &ClusterApi<'_>, is_paused: bool) -> Result<(), Error> {
    let changed = change(api, 0, MOVES_PAUSED, is_paused.then(|| true.to_string()))?;
    api.done(
        &changed,
        if is_paused {
            "moves are paused, and so are repairs; failovers go on"
        } else {
            "moves are resumed"
        },
    )
}
