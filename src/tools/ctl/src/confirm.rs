//! Asks on a terminal before a command destroys or exposes data, and says how much.

use placement_model::counted;
use protocol::etcdserverpb::RangeRequest;
use rest_types::auth::{AccessView, RoleView, UserView};
use rest_types::leases::LeaseView;
use rest_types::members::{MemberView, MembersView};

use crate::api::Verb;
use crate::api_paths::segment;
use crate::arguments::{Command, MemberCommand};
use crate::center::Center;
use crate::flags::bytes;
use crate::kv::arguments::{Del, KvCommand};
use crate::kv::watch::prefix_range;
use crate::lease::LeaseCommand;
use crate::local::arguments::LocalCommand;
use crate::output::{Output, escaped, printable};
use crate::session::Effect;
use crate::user::arguments::{AccessCommand, RoleCommand, UserCommand};
use crate::{Error, local, maintenance, member, placement, prompt};

const SINGLE_KEY_PATH: &str = "/v1/kv/";

/// Returns an error if the command would destroy something and the operator declines.
pub async fn destruction(center: &Center, output: &Output, command: &Command) -> Result<(), Error> {
    if output.assumes_yes || !output.is_interactive() {
        return Ok(());
    }
    let question = match question(center, output, command).await {
        Ok(None) => return Ok(()),
        Ok(Some(question)) => question,
        // A user may be allowed to delete what it cannot read.
        Err(error) if error.is_denied() => {
            format!("Cannot tell how much this destroys: {error}. Go on?")
        }
        Err(error) => return Err(error),
    };
    prompt::confirmed(output, &printable(&question))?
        .then_some(())
        .ok_or(Error::Declined("nothing was changed"))
}

async fn question(
    center: &Center,
    output: &Output,
    command: &Command,
) -> Result<Option<String>, Error> {
    Ok(Some(match command {
        Command::Kv {
            command: KvCommand::Del(del),
        } if del.all || del.prefix => return of_keys(center, del).await,
        Command::Placement(command) => {
            return placement::confirm::question(center, output, command);
        }
        Command::Local {
            command: LocalCommand::Reset(folder),
        } => return local::reset_question(&folder.folder),
        Command::Compact(compact) => {
            maintenance::compact_question(&center.session().await?, compact).await?
        }
        Command::Lease {
            command: LeaseCommand::Revoke { id },
        } => {
            let lease: LeaseView = center.client()?.get(&format!("/v1/leases/{id:x}?keys"))?;
            let keys = counted(lease.keys.unwrap_or_default().len(), "key");
            format!("Revoke lease {id:x} and delete {keys}?")
        }
        Command::User {
            command: UserCommand::Delete { user },
        } => {
            let UserView { roles, .. } = center
                .client()?
                .get(&format!("/v1/users/{}", segment(user)))?;
            format!(
                "Delete user {user}, who has {}?",
                counted(roles.len(), "role")
            )
        }
        Command::Role {
            command: RoleCommand::Delete { role },
        } => {
            let RoleView { permissions, .. } = center
                .client()?
                .get(&format!("/v1/roles/{}", segment(role)))?;
            format!(
                "Delete role {role} with {}?",
                counted(permissions.len(), "permission")
            )
        }
        Command::Member {
            command: MemberCommand::Remove { member },
        } => {
            let client = center.client()?;
            client.get::<MemberView>(&member::path(member, ""))?;
            let all: MembersView = client.get("/v1/members")?;
            format!(
                "Remove member {member}, one of {}? Its id and its data cannot be used again.",
                counted(all.members.len(), "member")
            )
        }
        Command::Member {
            command: MemberCommand::Prune { set, count },
        } => {
            format!("Remove the members {set}-{count} and above? Their data cannot be used again.")
        }
        Command::Access {
            command: AccessCommand::Open,
        } if center.client()?.get::<AccessView>("/v1/access")?.restricted => {
            "Disable authentication, so that anyone can read and change everything?".to_owned()
        }
        Command::Api(api)
            if api.method == Verb::Delete && !api.path.starts_with(SINGLE_KEY_PATH) =>
        {
            format!("Delete {}?", api.path)
        }
        _ => return Ok(None),
    }))
}

async fn of_keys(center: &Center, del: &Del) -> Result<Option<String>, Error> {
    let key = del.key.as_ref().map(bytes).unwrap_or_default();
    let which = if del.all {
        ", all that there are".to_owned()
    } else {
        format!(" with the prefix {}", escaped(&key))
    };
    let (key, range_end) = prefix_range(key);
    let session = center.session().await?;
    let request = RangeRequest {
        key,
        range_end,
        count_only: true,
        ..RangeRequest::default()
    };
    let count = session
        .call(Effect::Read, async || {
            session.etcd().range(session.request(request.clone())).await
        })
        .await?
        .count;
    Ok((count > 0).then(|| format!("Delete {}{which}?", counted(count, "key"))))
}
