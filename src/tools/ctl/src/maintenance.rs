//! `placement-ctl compact` and `alarm`

use clap::{Args, Subcommand};
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::etcdserverpb::{AlarmRequest, CompactionRequest, StatusRequest};
use serde_json::{Value, json};

use crate::Error;
use crate::output::{Output, notify};
use crate::session::{Effect, Session};
use crate::status::NO_QUORUM;
use crate::tables::{cell, listed};

/// `compact`
#[derive(Debug, Args)]
pub struct Compact {
    /// The oldest revision that stays readable; `status` shows the current one
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    revision: i64,
}

/// Subcommands of `alarm`.
#[derive(Debug, Subcommand)]
pub enum AlarmCommand {
    /// List the active alarms
    #[command(after_help = "Example:\n  placement-ctl alarm list")]
    List,
    /// Disarm all alarms; exit code 1 if one stays, because its cause does
    #[command(after_help = "Example:\n  placement-ctl alarm disarm")]
    Disarm,
}

pub async fn compact_question(
    session: &Session,
    Compact { revision }: &Compact,
) -> Result<String, Error> {
    let status = session
        .wait(
            Effect::Read,
            session
                .maintenance()
                .status(session.request(StatusRequest {})),
        )
        .await?;
    let current = status.header.unwrap_or_default().revision;
    Ok(format!(
        "Discard the history of all keys before revision {revision} of {current}?"
    ))
}

pub async fn compact(
    session: Session,
    output: &Output,
    &Compact { revision }: &Compact,
) -> Result<(), Error> {
    let request = session.request(CompactionRequest {
        revision,
        physical: false,
    });
    session
        .wait(Effect::Write, session.etcd().compact(request))
        .await?;
    Ok(output.message(
        &json!({ "compacted": revision }),
        &format!("history before revision {revision} discarded"),
    )?)
}

pub async fn alarms(
    session: Session,
    output: &Output,
    command: &AlarmCommand,
) -> Result<(), Error> {
    let send = async |effect, request: AlarmRequest| {
        let response = session
            .call(effect, async || {
                session.maintenance().alarm(session.request(request)).await
            })
            .await;
        response.map(|it| it.alarms)
    };
    let shown = send(Effect::Read, AlarmRequest::default()).await?;
    if !session.has_quorum().await {
        notify(&format!("warning: {NO_QUORUM}"));
    }
    if let AlarmCommand::Disarm = command {
        for it in &shown {
            send(
                Effect::Write,
                AlarmRequest {
                    action: AlarmAction::Deactivate.into(),
                    member_id: it.member_id,
                    alarm: it.alarm,
                },
            )
            .await?;
        }
        if let Some(it) = send(Effect::Read, AlarmRequest::default()).await?.first() {
            let (alarm, member) = (it.alarm().as_str_name(), it.member_id);
            return Err(Error::Unfinished(format!(
                "{alarm} of member {member} stays until its cause is gone; see `placement-ctl doctor`"
            )));
        }
    }
    let alarms: Value = shown
        .iter()
        .map(|it| json!({ "member": it.member_id, "alarm": it.alarm().as_str_name() }))
        .collect();
    let title = if let AlarmCommand::Disarm = command {
        "DISARMED"
    } else {
        "ALARM"
    };
    Ok(output.print(&json!({ "alarms": alarms }), |_| {
        listed(
            &shown,
            &[
                ("MEMBER", |active| cell(&active.member_id)),
                (title, |active| cell(&active.alarm().as_str_name())),
            ],
        )
    })?)
}
