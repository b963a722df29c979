//! `/v1/roles`: what users may do with which keys. The keys of a permission are in the query, percent-encoded, so that
//! they can be any bytes.

use super::decode::Query;
use super::error::ApiError;
use super::kv_json::Key;
use super::path::{Names, NoQuery};
use super::reference::{Api, Parameter, Values, about};
use super::users::{Deleted, Named};
use super::{Shared, json_body};
use crate::admin::wording;
use crate::auth::{Permission, Refusal};
use crate::service::Failure;
use crate::service::native::prefix_end;
use axum::Json;
use axum::extract::{Request, State};
use bytes::Bytes;
use http::{StatusCode, Uri};
use protocol::authpb::permission::Type;
use protocol::placement::internal::v1::PermissionOfRole;
use protocol::placement::internal::v1::auth_change::Change;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const HINT_KEYS: &str = "name the keys by one of ?prefix=, ?key= and ?key=&range_end=";
const HINT_ROLE: &str = "send {\"name\": \"readers\"}";
const HINT_ACCESS: &str = "access is read, write or readwrite";

/// What a permission allows, by the names it has here and in etcdctl.
const ACCESS: [(&str, Type); 3] = [
    (WORDS[0], Type::Read),
    (WORDS[1], Type::Write),
    (WORDS[2], Type::Readwrite),
];
const WORDS: &[&str] = &["read", "write", "readwrite"];

const MODE: Parameter = Parameter::new("access", Values::Word(WORDS), "What is allowed.");
const PREFIX: Parameter = Parameter::new(
    "prefix",
    Values::Text,
    "The keys that begin so; empty: all. Instead of `key`.",
);
const KEY: Parameter = Parameter::new("key", Values::Text, "One key, or the first of a range.");
const RANGE_END: Parameter = Parameter::new(
    "range_end",
    Values::Text,
    "The first key behind a range that begins at `key`.",
);

/// The routes.
pub(super) fn routes() -> Api<Shared> {
    let (role, permissions) = ("/v1/roles/{role}", "/v1/roles/{role}/permissions");
    Api::section("users")
        .get(
            "/v1/roles",
            list,
            about("list_roles", "Lists the roles with their permissions.").answers::<Roles>(200),
        )
        .post(
            "/v1/roles",
            add,
            about("add_role", "Adds a role, which allows nothing yet.")
                .takes::<Name>(HINT_ROLE)
                .answers::<Named>(201),
        )
        .get(role, one, about("get_role", "Shows a role.").answers::<RoleTold>(200))
        .delete(
            role,
            delete,
            about("delete_role", "Deletes a role and takes it from everybody who has it.")
                .answers::<Deleted>(200),
        )
        .put(
            permissions,
            grant,
            about("grant_permission", "Allows a role to read or write keys. They are named by `prefix` or by `key`.")
                .needs(&[MODE])
                .needs_one_of(&[PREFIX, KEY])
                .query(&[RANGE_END])
                .answers::<Named>(200),
        )
        .delete(
            permissions,
            revoke,
            about("revoke_permission", "Takes a permission from a role. It is named by the same keys as it was granted for.")
                .needs_one_of(&[PREFIX, KEY])
                .query(&[RANGE_END])
                .answers::<Named>(200),
        )
}

#[derive(Deserialize, ToSchema)]
#[schema(as = NewRole)]
#[serde(deny_unknown_fields)]
struct Name {
    name: String,
}

#[derive(Serialize, ToSchema)]
struct Roles {
    roles: Vec<RoleTold>,
}

#[derive(Serialize, ToSchema)]
struct RoleTold {
    name: String,
    permissions: Vec<PermissionTold>,
}

#[derive(Serialize, ToSchema)]
struct PermissionTold {
    /// The key, or the first of a range.
    #[serde(flatten)]
    key: Key,
    /// `read`, `write` or `readwrite`.
    access: Option<&'static str>,
    /// The first key behind the range; empty: there is none.
    range_end: Key,
    /// Whether the range is all keys that begin with `key`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    prefix: bool,
}

async fn list(State(shared): State<Shared>, _: NoQuery) -> Result<Json<Roles>, ApiError> {
    let users = shared.users().await?;
    let roles = users
        .roles()
        .filter_map(|role| Some(told(role, &users.permissions(role)?)));
    let roles = roles.collect();
    Ok(Json(Roles { roles }))
}

async fn one(
    State(shared): State<Shared>,
    _: NoQuery,
    Names(role): Names<String>,
) -> Result<Json<RoleTold>, ApiError> {
    let users = shared.users().await?;
    let permissions = users.permissions(&role);
    let permissions = permissions.ok_or(Failure::Auth(Refusal::RoleNotFound))?;
    Ok(Json(told(&role, &permissions)))
}

fn told(role: &str, permissions: &[Permission]) -> RoleTold {
    let permissions = permissions.iter().map(|permission| {
        let Permission { key, range_end, .. } = permission;
        let known = ACCESS
            .iter()
            .find(|(_, access)| *access == permission.perm_type());
        PermissionTold {
            key: Key::of(key),
            access: known.map(|(name, _)| *name),
            range_end: Key::of(range_end),
            prefix: !key.is_empty() && prefix_end(key) == *range_end,
        }
    });
    RoleTold {
        name: role.to_owned(),
        permissions: permissions.collect(),
    }
}

async fn add(
    State(shared): State<Shared>,
    _: NoQuery,
    request: Request,
) -> Result<(StatusCode, Json<Named>), ApiError> {
    let body = json_body::read(request, &shared.limits).await?;
    let Name { name } = json_body::parse(&body, HINT_ROLE)?;
    let what = format!("add role {name:?}");
    shared
        .change_users(&what, Change::AddRole(name.clone()))
        .await?;
    Ok((StatusCode::CREATED, Json(Named { name })))
}

async fn delete(
    State(shared): State<Shared>,
    _: NoQuery,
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
    uri: Uri,
) -> Result<Json<Named>, ApiError> {
    let query = Query::parse(&uri, &[MODE, PREFIX, KEY, RANGE_END])?;
    let asked = query.bytes(MODE).unwrap_or_default();
    let known = ACCESS.iter().find(|(name, _)| name.as_bytes() == asked);
    let (_, access) = known.ok_or_else(|| {
        let asked = String::from_utf8_lossy(asked);
        ApiError::bad_request(format!("parameter access is {asked:?}"), HINT_ACCESS)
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
    uri: Uri,
) -> Result<Json<Named>, ApiError> {
    let query = Query::parse(&uri, &[PREFIX, KEY, RANGE_END])?;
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
        // As etcdctl has it: all keys begin at the lowest there can be.
        (Some(prefix), None, None) if prefix.is_empty() => {
            (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"))
        }
        (Some(prefix), None, None) => {
            let end = prefix_end(&prefix);
            (prefix, end)
        }
        (None, Some(key), range_end) if !key.is_empty() => (key, range_end.unwrap_or_default()),
        _ => return Err(ApiError::bad_request("the keys are not named", HINT_KEYS)),
    };
    Ok(Permission {
        perm_type: access.into(),
        key,
        range_end,
    })
}
