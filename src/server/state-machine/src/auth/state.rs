//! An immutable snapshot of users and roles, and authorization against it.

use super::{Author, ClusterAccess, Need, Permission, ROOT, Ranges, Rejection, Span};
use bytes::Bytes;
use protocol::authpb::permission::Type;
use protocol::placement::internal::v1::{RoleRecord, UserRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Finds the keys attached to a lease.
pub type LeaseKeys<'a> = dyn Fn(i64) -> storage::Result<Vec<Bytes>> + 'a;

/// Users and roles.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub(super) enabled: bool,
    pub(super) revision: u64,
    pub(super) users: BTreeMap<String, Arc<User>>,
    pub(super) roles: BTreeMap<String, RoleRecord>,
    /// By role, then by cluster.
    pub(super) grants: BTreeMap<String, BTreeMap<String, ClusterAccess>>,
    pub(super) closed_clusters: BTreeSet<String>,
}

/// A user and its effective permissions.
#[derive(Clone, Debug)]
pub struct User {
    pub(super) record: UserRecord,
    readable: Ranges,
    writable: Ranges,
    pub(super) clusters: BTreeMap<String, ClusterAccess>,
}

impl User {
    pub(super) fn new(record: UserRecord, state: &State) -> User {
        let roles = &state.roles;
        let satisfies = |wanted: Type| {
            let roles = record.roles.iter().filter_map(|role| roles.get(role));
            let permissions = roles.flat_map(|role| &role.permissions);
            let matching = permissions.filter(|permission| {
                permission.perm_type() == Type::Readwrite || permission.perm_type() == wanted
            });
            matching
                .filter_map(|permission| Span::new(&permission.key, &permission.range_end))
                .collect()
        };
        let mut clusters = BTreeMap::<String, ClusterAccess>::new();
        for (cluster, access) in record.roles.iter().flat_map(|role| state.grants(role)) {
            let highest = clusters.entry(cluster.to_owned()).or_default();
            *highest = access.max(*highest);
        }
        User {
            clusters,
            readable: satisfies(Type::Read),
            writable: satisfies(Type::Write),
            record,
        }
    }

    /// The user's roles, sorted.
    pub fn roles(&self) -> &[String] {
        &self.record.roles
    }

    /// The password hash; `None` if the user cannot log in with a password.
    pub fn password_hash(&self) -> Option<&str> {
        Some(self.record.password_hash.as_str()).filter(|hash| !hash.is_empty())
    }

    /// Whether the user has the role `root`.
    pub fn is_root(&self) -> bool {
        self.has_role(ROOT)
    }

    /// Whether the user has `role`.
    pub fn has_role(&self, role: &str) -> bool {
        self.record.roles.iter().any(|own| own == role)
    }

    fn satisfies(&self, need: &Need, keys_of: &LeaseKeys<'_>) -> storage::Result<bool> {
        let all = |ranges: &Ranges, keys: Vec<Bytes>| {
            let mut keys = keys.iter();
            keys.all(|key| ranges.cover(&Span::one(key)))
        };
        Ok(match need {
            Need::User => true,
            Need::Root => false,
            Need::Read(span) => self.readable.cover(span),
            Need::Write(span) => self.writable.cover(span),
            Need::ReadLease(lease) => all(&self.readable, keys_of(*lease)?),
            Need::WriteLease(lease) => all(&self.writable, keys_of(*lease)?),
        })
    }
}

impl State {
    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// The auth revision. Starts at 1 and increases with every change of users or roles.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All user names, sorted.
    pub fn users(&self) -> impl Iterator<Item = &String> {
        self.users.keys()
    }

    /// Looks up a user.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(Arc::as_ref)
    }

    /// All role names, sorted.
    pub fn roles(&self) -> impl Iterator<Item = &String> {
        self.roles.keys()
    }

    /// The permissions of a role. The role `root` reports read-write access to all keys.
    pub fn permissions(&self, role: &str) -> Option<Vec<Permission>> {
        let record = self.roles.get(role)?;
        if role != ROOT {
            return Some(record.permissions.clone());
        }
        Some(vec![Permission {
            perm_type: Type::Readwrite.into(),
            key: Bytes::new(),
            range_end: Bytes::from_static(b"\0"),
        }])
    }

    /// Resolves the author of a request to a user.
    ///
    /// # Errors
    /// [`Rejection`] if there is no author, or the user was deleted, recreated or given a new password since login.
    pub fn identify(&self, author: Option<&Author>) -> Result<&User, Rejection> {
        let author = author
            .filter(|author| !author.user.is_empty())
            .ok_or(Rejection::UserEmpty)?;
        let user = self.user(&author.user).ok_or(Rejection::PermissionDenied)?;
        if author.auth_revision < user.record.known_since {
            return Err(Rejection::OldRevision);
        }
        Ok(user)
    }

    /// Checks that the author satisfies all of `needs`.
    ///
    /// # Errors
    /// When the keys of a lease cannot be read.
    pub fn permit(
        &self,
        author: Option<&Author>,
        needs: &[Need],
        keys_of: &LeaseKeys<'_>,
    ) -> storage::Result<Result<(), Rejection>> {
        if !self.enabled || needs.is_empty() {
            return Ok(Ok(()));
        }
        let user = match self.identify(author) {
            Ok(user) => user,
            Err(rejection) => return Ok(Err(rejection)),
        };
        if user.is_root() {
            return Ok(Ok(()));
        }
        for need in needs {
            if !user.satisfies(need, keys_of)? {
                return Ok(Err(Rejection::PermissionDenied));
            }
        }
        Ok(Ok(()))
    }
}
