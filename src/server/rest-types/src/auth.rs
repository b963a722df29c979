//! Users, roles and permissions.

use crate::key::Key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Whether authentication is enabled.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Access {
    pub restricted: bool,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = AccessTold)]
pub struct AccessView {
    /// Whether authentication is enabled.
    pub restricted: bool,
    /// Revision of the last change of users and roles.
    pub revision: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Users {
    pub users: Vec<UserView>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = UserTold)]
pub struct UserView {
    pub name: String,
    pub roles: Vec<String>,
    /// Without a password, the user can authenticate only with a certificate or a JWT.
    pub has_password: bool,
    /// The highest access that its roles grant, by cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub clusters: BTreeMap<String, String>,
}

/// The caller, and what its roles permit.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct OwnAccess {
    /// Null for a request without a user.
    pub user: Option<String>,
    pub roles: Vec<RoleView>,
}

/// A user name and password.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NameAndPassword {
    pub name: String,
    #[serde(default)]
    pub password: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPassword {
    pub password: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Roles {
    pub roles: Vec<RoleView>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = RoleTold)]
pub struct RoleView {
    pub name: String,
    pub permissions: Vec<PermissionView>,
    /// `read`, `registry`, `broker` or `admin`, by cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub clusters: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = PermissionTold)]
pub struct PermissionView {
    /// The key, or the first of a range.
    #[serde(flatten)]
    pub key: Key,
    /// `read`, `write` or `readwrite`.
    pub access: Option<String>,
    /// The exclusive end of the range; empty for a single key.
    pub range_end: Key,
    /// Whether the range is all keys that begin with `key`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub prefix: bool,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRole {
    pub name: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterAccessChange {
    /// Whether only users with a grant can use the cluster.
    pub closed: bool,
    /// Close it even if that locks out running brokers.
    #[serde(default)]
    pub force: bool,
}
