//! `/v1/roles`: roles and their key permissions. A permission's keys are percent-encoded in the query, so they can be
//! any bytes.

use super::Shared;
use super::users::{Deleted, Named};
use axum::Json;
use axum::extract::{Request, State};
use bytes::Bytes;
use frontend::audit::wording;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use frontend::server::http::path::Names;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use http::StatusCode;
use protocol::authpb::permission::Type;
use protocol::placement::internal::v1::PermissionOfRole;
use protocol::placement::internal::v1::auth_change::Change;
use rest_types::auth::{NewRole, OwnAccess, PermissionView, RoleView, Roles};
use rest_types::key::Key;
use state_machine::auth::{Permission, Rejection};
use state_machine::kv::prefix_end;

const HINT_KEYS: &str = "name the keys by one of ?prefix=, ?key= and ?key=&range_end=";
const HINT_ROLE: &str = "send {\"name\": \"readers\"}";
const HINT_ACCESS: &str = "access is read, write or readwrite";

/// The permission types, with the names that etcdctl also uses.
const ACCESS: [(&str, Type); 3] = [
    (WORDS[0], Type::Read),
    (WORDS[1], Type::Write),
    (WORDS[2], Type::Readwrite),
];
const WORDS: &[&str] = &["read", "write", "readwrite"];

const MODE: Parameter = Parameter::new("access", Values::Word(WORDS), "The permission type.");
const PREFIX: Parameter = Parameter::new(
    "prefix",
    Values::Text,
    "A key prefix; empty means all keys. Excludes `key`.",
);
const KEY: Parameter = Parameter::new("key", Values::Text, "One key, or the first of a range.");
const RANGE_END: Parameter = Parameter::new(
    "range_end",
    Values::Text,
    "The exclusive end of the range that starts at `key`.",
);

pub fn routes() -> Api<Shared> {
    let (role, permissions) = ("/v1/roles/{role}", "/v1/roles/{role}/permissions");
    Api::section("users")
        .get(
            "/v1/roles",
            list,
            about("list_roles", "Lists the roles with their permissions.").returns::<Roles>(200),
        )
        .get(
            "/v1/access/own",
            own,
            about(
                "get_own_access",
                "Shows the caller's roles with their permissions.",
            )
            .returns::<OwnAccess>(200),
        )
        .post(
            "/v1/roles",
            add,
            about("add_role", "Adds a role without permissions.")
                .takes::<NewRole>(HINT_ROLE)
                .returns::<Named>(201),
        )
        .get(
            role,
            one,
            about("get_role", "Shows a role.").returns::<RoleView>(200),
        )
        .delete(
            role,
            delete,
            about(
                "delete_role",
                "Deletes a role and revokes it from all users.",
            )
            .returns::<Deleted>(200),
        )
        .put(
            permissions,
            grant,
            about(
                "grant_permission",
                "Grants a role access to keys. Specify them with `prefix` or `key`.",
            )
            .needs(&[MODE])
            .needs_one_of(&[PREFIX, KEY])
            .query(&[RANGE_END])
            .returns::<Named>(200),
        )
        .delete(
            permissions,
            revoke,
            about(
                "revoke_permission",
                "Revokes a permission from a role. Specify the same keys as in the grant.",
            )
            .needs_one_of(&[PREFIX, KEY])
            .query(&[RANGE_END])
            .returns::<Named>(200),
        )
}

async fn list(State(shared): State<Shared>) -> Result<Json<Roles>, ApiError> {
    let users = shared.users().await?;
    let roles = users
        .roles()
        .filter_map(|role| Some(role_view(&users, role, &users.permissions(role)?)));
    let roles = roles.collect();
    Ok(Json(Roles { roles }))
}

async fn own(State(shared): State<Shared>) -> Result<Json<OwnAccess>, ApiError> {
    let user = Caller::user();
    let users = shared.users().await?;
    let known = user.as_deref().and_then(|name| users.user(name));
    let names = known.map(|known| known.roles()).unwrap_or_default();
    // The role `root` need not have been added.
    let view =
        |role: &String| role_view(&users, role, &users.permissions(role).unwrap_or_default());
    let roles = names.iter().map(view).collect();
    Ok(Json(OwnAccess { user, roles }))
}

async fn one(
    State(shared): State<Shared>,
    Names(role): Names<String>,
) -> Result<Json<RoleView>, ApiError> {
    let users = shared.users().await?;
    let permissions = users.permissions(&role);
    let permissions = permissions.ok_or(ServiceError::Auth(Rejection::RoleNotFound))?;
    Ok(Json(role_view(&users, &role, &permissions)))
}

fn role_view(
    users: &state_machine::auth::State,
    role: &str,
    permissions: &[Permission],
) -> RoleView {
    let permissions = permissions.iter().map(|permission| {
        let Permission { key, range_end, .. } = permission;
        let known = ACCESS
            .iter()
            .find(|(_, access)| *access == permission.perm_type());
        PermissionView {
            key: Key::of(key),
            access: known.map(|(name, _)| *name).map(Into::into),
            range_end: Key::of(range_end),
            prefix: !key.is_empty() && prefix_end(key) == *range_end,
        }
    });
    RoleView {
        name: role.to_owned(),
        permissions: permissions.collect(),
        clusters: super::clusters::grants_view(users.grants(role)),
    }
}

async fn add(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<Named>), ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let NewRole { name } = json_body::parse(&body, HINT_ROLE)?;
    let what = format!("add role {name:?}");
    shared
        .change_users(&what, Change::AddRole(name.clone()))
        .await?;
    Ok((StatusCode::CREATED, Json(Named { name })))
}

async fn delete(
    State(shared): State<Shared>,
    Names(role): Names<String>,
) -> Result<Json<Deleted>, ApiError> {
    let what = format!("delete role {role:?}");
    shared
        .change_users(&what, Change::DeleteRole(role.clone()))
        .await?;
    Ok(Json(Deleted { deleted: role }))
}

async fn grant(
    State(shared): State<Shared>,
    Names(role): Names<String>,
    query: Query,
) -> Result<Json<Named>, ApiError> {
    let given = query.bytes(MODE).unwrap_or_default();
    let known = ACCESS.iter().find(|(name, _)| name.as_bytes() == given);
    let (_, access) = known.ok_or_else(|| {
        let given = String::from_utf8_lossy(given);
        ApiError::bad_request(format!("parameter access is {given:?}"), HINT_ACCESS)
    })?;
    let permission = permission(&query, *access)?;
    let what = format!(
        "grant {} to role {role:?}",
        wording::permission(&permission)
    );
    let granted = PermissionOfRole {
        role: role.clone(),
        permission: Some(permission),
    };
    let change = Change::GrantPermission(granted);
    shared.change_users(&what, change).await?;
    Ok(Json(Named { name: role }))
}

async fn revoke(
    State(shared): State<Shared>,
    Names(role): Names<String>,
    query: Query,
) -> Result<Json<Named>, ApiError> {
    let permission = permission(&query, Type::Read)?;
    let keys = wording::keys(&permission.key, &permission.range_end);
    let what = format!("revoke the permission on {keys} from role {role:?}");
    let revoked = PermissionOfRole {
        role: role.clone(),
        permission: Some(permission),
    };
    let change = Change::RevokePermission(revoked);
    shared.change_users(&what, change).await?;
    Ok(Json(Named { name: role }))
}

fn permission(query: &Query, access: Type) -> Result<Permission, ApiError> {
    let named = |parameter| query.bytes(parameter).map(Bytes::copy_from_slice);
    let (key, range_end) = match (named(PREFIX), named(KEY), named(RANGE_END)) {
        // As in etcdctl, "all keys" is the open range from the lowest key.
        (Some(prefix), None, None) if prefix.is_empty() => {
            (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"))
        }
        (Some(prefix), None, None) => {
            let end = prefix_end(&prefix);
            (prefix, end)
        }
        (None, Some(key), range_end) if !key.is_empty() => (key, range_end.unwrap_or_default()),
        _ => {
            return Err(ApiError::bad_request(
                "the keys are not specified",
                HINT_KEYS,
            ));
        }
    };
    Ok(Permission {
        perm_type: access.into(),
        key,
        range_end,
    })
}
