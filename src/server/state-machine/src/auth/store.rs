//! The apply thread's copy of users and roles. Deterministic: the effect of a change depends only on the log.

use super::state::{State, User};
use super::{
    AUTH, AuthReader, Author, ClusterAccess, LeaseKeys, NAME_BYTES_MAX, Need, Permission, ROOT,
    Rejection, Span,
};
use prost::Message;
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::{
    AuthChange, AuthSettings, ClusterGrant, PermissionOfRole, RoleOfUser, RoleRecord, UserRecord,
    cluster_auth_change::Change as ClusterChange,
};
use std::sync::Arc;
use storage::{ApplyBatch, Error, Order, Read, Result};

/// Key of the settings row. User and role keys are the prefix `USER` or `ROLE` followed by the name.
const SETTINGS: &[u8] = b"s";
const USER: u8 = b'u';
const ROLE: u8 = b'r';
/// Prefixes of the rows of data format 3: grants, and the names of closed clusters.
const GRANT: u8 = b'g';
const CLOSED: u8 = b'c';

/// The write side. Its in-memory state reflects the latest batch, so it must be discarded if that batch is dropped
/// instead of committed.
#[derive(Debug)]
pub struct Store {
    state: Arc<State>,
}

type ChangeResult = std::result::Result<(), Rejection>;

impl Store {
    /// Reads all users and roles.
    ///
    /// # Errors
    /// When the state is unreadable or corrupt.
    pub fn open<R: Read>(reader: &R) -> Result<Store> {
        let mut state = State {
            revision: 1,
            ..State::default()
        };
        let mut records = Vec::new();
        let mut cursor = reader.scan(AUTH, &[], None, Order::Forward)?;
        while let Some((key, value)) = cursor.entry() {
            let corrupt = |_| Error::Corrupt("invalid row in column family auth".to_owned());
            match key.first() {
                Some(&USER) => records.push(UserRecord::decode(value).map_err(corrupt)?),
                Some(&ROLE) => {
                    let role = RoleRecord::decode(value).map_err(corrupt)?;
                    state.roles.insert(role.name.clone(), role);
                }
                Some(&GRANT) => {
                    let grant = ClusterGrant::decode(value).map_err(corrupt)?;
                    let access = ClusterAccess::of(&grant);
                    state
                        .grants
                        .entry(grant.role)
                        .or_default()
                        .insert(grant.cluster, access);
                }
                Some(&CLOSED) => {
                    state
                        .closed_clusters
                        .insert(String::from_utf8_lossy(&key[1..]).into_owned());
                }
                _ if key == SETTINGS => {
                    let settings = AuthSettings::decode(value).map_err(corrupt)?;
                    (state.enabled, state.revision) = (settings.enabled, settings.revision);
                }
                _ => {
                    return Err(Error::Corrupt(
                        "invalid key in column family auth".to_owned(),
                    ));
                }
            }
            cursor.advance()?;
        }
        drop(cursor);
        for record in records {
            let name = record.name.clone();
            let user = User::new(record, &state);
            state.users.insert(name, Arc::new(user));
        }
        Ok(Store {
            state: Arc::new(state),
        })
    }

    /// Creates the read side; keep it current with [`Store::publish`].
    pub fn published(&self) -> AuthReader {
        AuthReader::new(Arc::clone(&self.state))
    }

    /// Publishes the state to readers. Call before committing the batch that holds the change; see the `auth` module
    /// docs.
    pub fn publish(&self, published: &AuthReader) {
        published.publish(Arc::clone(&self.state));
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.state.enabled
    }

    /// Whether `author` is an administrator.
    pub fn is_root(&self, author: &Author) -> bool {
        let user = self.state.identify(Some(author));
        user.is_ok_and(User::is_root)
    }

    /// Whether `author` may administer a cluster, given as `kind:name`.
    pub fn administers(&self, author: &Author, cluster: &str) -> bool {
        let user = self.state.identify(Some(author));
        user.is_ok_and(|user| self.state.access(user, cluster) == ClusterAccess::Admin)
    }

    /// Checks that `author` satisfies all of `needs`.
    ///
    /// # Errors
    /// When the keys of a lease cannot be read.
    pub fn permit(
        &self,
        author: Option<&Author>,
        needs: &[Need],
        keys_of: &LeaseKeys<'_>,
    ) -> Result<ChangeResult> {
        self.state.permit(author, needs, keys_of)
    }

    /// Applies a change. A rejected change has no effect. Logins are ignored.
    ///
    /// # Errors
    /// [`Rejection`].
    pub fn change(&mut self, change: &AuthChange, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        match change.change.as_ref() {
            Some(Change::Enable(true)) => self.enable(batch),
            Some(Change::Enable(false)) => {
                self.disable(batch);
                Ok(())
            }
            Some(Change::AddUser(user)) => self.add_user(user, batch),
            Some(Change::DeleteUser(name)) => self.delete_user(name, batch),
            Some(Change::SetPassword(user)) => self.set_password(user, batch),
            Some(Change::GrantRole(pair)) => self.grant_role(pair, batch),
            Some(Change::RevokeRole(pair)) => self.revoke_role(pair, batch),
            Some(Change::AddRole(name)) => self.add_role(name, batch),
            Some(Change::DeleteRole(name)) => self.delete_role(name, batch),
            Some(Change::GrantPermission(grant)) => self.grant_permission(grant, batch),
            Some(Change::RevokePermission(grant)) => self.revoke_permission(grant, batch),
            Some(Change::Login(_)) => Ok(()),
            None => Err(Rejection::InvalidManagement),
        }
    }

    fn enable(&mut self, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        if self.state.enabled {
            return Ok(());
        }
        let root = self.state.user(ROOT).ok_or(Rejection::NoRootUser)?;
        if !root.is_root() {
            return Err(Rejection::NoRootRole);
        }
        self.state_mut().enabled = true;
        self.put_settings(batch);
        Ok(())
    }

    fn disable(&mut self, batch: &mut ApplyBatch<'_>) {
        if self.state.enabled {
            self.state_mut().enabled = false;
            self.bump_revision(batch);
        }
    }

    fn add_user(&mut self, user: &UserRecord, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        check_name(&user.name, Rejection::UserEmpty)?;
        if self.state.user(&user.name).is_some() {
            return Err(Rejection::UserExists);
        }
        let known_since = self.bump_revision(batch);
        let user = UserRecord {
            name: user.name.clone(),
            password_hash: user.password_hash.clone(),
            roles: Vec::new(),
            known_since,
        };
        self.put_user(user, batch);
        Ok(())
    }

    fn delete_user(&mut self, name: &str, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        if self.state.enabled && name == ROOT {
            return Err(Rejection::InvalidManagement);
        }
        if self.state_mut().users.remove(name).is_none() {
            return Err(Rejection::UserNotFound);
        }
        batch.delete(AUTH, &key(USER, name));
        self.bump_revision(batch);
        Ok(())
    }

    fn set_password(&mut self, user: &UserRecord, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        let mut record = self.user(&user.name)?;
        record.password_hash.clone_from(&user.password_hash);
        record.known_since = self.bump_revision(batch);
        self.put_user(record, batch);
        Ok(())
    }

    fn grant_role(&mut self, pair: &RoleOfUser, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        let mut user = self.user(&pair.user)?;
        if pair.role != ROOT && !self.state.roles.contains_key(&pair.role) {
            return Err(Rejection::RoleNotFound);
        }
        let Err(index) = user.roles.binary_search(&pair.role) else {
            return Ok(());
        };
        user.roles.insert(index, pair.role.clone());
        self.put_user(user, batch);
        self.bump_revision(batch);
        Ok(())
    }

    fn revoke_role(&mut self, pair: &RoleOfUser, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        if self.state.enabled && pair.user == ROOT && pair.role == ROOT {
            return Err(Rejection::InvalidManagement);
        }
        let mut user = self.user(&pair.user)?;
        let index = user.roles.binary_search(&pair.role);
        user.roles
            .remove(index.map_err(|_| Rejection::RoleNotGranted)?);
        self.put_user(user, batch);
        self.bump_revision(batch);
        Ok(())
    }

    fn add_role(&mut self, name: &str, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        check_name(name, Rejection::RoleEmpty)?;
        if self.state.roles.contains_key(name) {
            return Err(Rejection::RoleExists);
        }
        let role = RoleRecord {
            name: name.to_owned(),
            ..RoleRecord::default()
        };
        self.put_role(role, batch);
        self.bump_revision(batch);
        Ok(())
    }

    fn delete_role(&mut self, name: &str, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        if self.state.enabled && name == ROOT {
            return Err(Rejection::InvalidManagement);
        }
        if self.state_mut().roles.remove(name).is_none() {
            return Err(Rejection::RoleNotFound);
        }
        batch.delete(AUTH, &key(ROLE, name));
        for cluster in self
            .state_mut()
            .grants
            .remove(name)
            .unwrap_or_default()
            .keys()
        {
            batch.delete(AUTH, &grant_key(name, cluster));
        }
        for mut user in self.users_with(name) {
            user.roles.retain(|role| role != name);
            self.put_user(user, batch);
        }
        self.bump_revision(batch);
        Ok(())
    }

    fn grant_permission(
        &mut self,
        grant: &PermissionOfRole,
        batch: &mut ApplyBatch<'_>,
    ) -> ChangeResult {
        let permission = grant
            .permission
            .as_ref()
            .ok_or(Rejection::PermissionNotGiven)?;
        let mut role = self.role(&grant.role)?;
        if Span::new(&permission.key, &permission.range_end).is_none() {
            return Err(Rejection::InvalidManagement);
        }
        let same = |own: &&mut Permission| has_same_range(own, permission);
        match role.permissions.iter_mut().find(same) {
            Some(own) => own.perm_type = permission.perm_type,
            None => role.permissions.push(permission.clone()),
        }
        role.permissions.sort_by(|a, b| a.key.cmp(&b.key));
        self.put_role(role, batch);
        self.bump_revision(batch);
        Ok(())
    }

    fn revoke_permission(
        &mut self,
        grant: &PermissionOfRole,
        batch: &mut ApplyBatch<'_>,
    ) -> ChangeResult {
        let mut role = self.role(&grant.role)?;
        let permission = grant.permission.as_ref();
        let permission = permission.ok_or(Rejection::PermissionNotGranted)?;
        let before = role.permissions.len();
        role.permissions
            .retain(|own| !has_same_range(own, permission));
        if role.permissions.len() == before {
            return Err(Rejection::PermissionNotGranted);
        }
        self.put_role(role, batch);
        self.bump_revision(batch);
        Ok(())
    }

    /// Applies a change of the access to a cluster. A rejected change has no effect.
    ///
    /// # Errors
    /// [`Rejection`].
    pub fn change_cluster(
        &mut self,
        change: ClusterChange,
        batch: &mut ApplyBatch<'_>,
    ) -> ChangeResult {
        match change {
            ClusterChange::GrantCluster(grant) => self.grant_cluster(&grant, batch)?,
            ClusterChange::CloseCluster(cluster) => {
                batch.put(AUTH, &key(CLOSED, &cluster), &[]);
                self.state_mut().closed_clusters.insert(cluster);
            }
            ClusterChange::OpenCluster(cluster) => {
                batch.delete(AUTH, &key(CLOSED, &cluster));
                self.state_mut().closed_clusters.remove(&cluster);
            }
        }
        self.bump_revision(batch);
        Ok(())
    }

    fn grant_cluster(&mut self, grant: &ClusterGrant, batch: &mut ApplyBatch<'_>) -> ChangeResult {
        let role = self.role(&grant.role)?;
        let key = grant_key(&grant.role, &grant.cluster);
        let grants = self
            .state_mut()
            .grants
            .entry(grant.role.clone())
            .or_default();
        if ClusterAccess::of(grant) == ClusterAccess::None {
            grants
                .remove(&grant.cluster)
                .ok_or(Rejection::PermissionNotGranted)?;
            batch.delete(AUTH, &key);
        } else {
            grants.insert(grant.cluster.clone(), ClusterAccess::of(grant));
            batch.put(AUTH, &key, &grant.encode_to_vec());
        }
        self.put_role(role, batch);
        Ok(())
    }

    fn state_mut(&mut self) -> &mut State {
        Arc::make_mut(&mut self.state)
    }

    fn user(&self, name: &str) -> std::result::Result<UserRecord, Rejection> {
        let user = self.state.user(name).ok_or(Rejection::UserNotFound)?;
        Ok(user.record.clone())
    }

    fn role(&self, name: &str) -> std::result::Result<RoleRecord, Rejection> {
        let role = self.state.roles.get(name);
        role.cloned().ok_or(Rejection::RoleNotFound)
    }

    fn users_with(&self, role: &str) -> Vec<UserRecord> {
        let users = self.state.users.values();
        let having = users.filter(|user| user.has_role(role));
        having.map(|user| user.record.clone()).collect()
    }

    fn put_user(&mut self, record: UserRecord, batch: &mut ApplyBatch<'_>) {
        let name = record.name.clone();
        batch.put(AUTH, &key(USER, &name), &record.encode_to_vec());
        let state = self.state_mut();
        let user = User::new(record, state);
        state.users.insert(name, Arc::new(user));
    }

    /// Writes a role and recomputes the permissions of its users.
    fn put_role(&mut self, role: RoleRecord, batch: &mut ApplyBatch<'_>) {
        let name = role.name.clone();
        batch.put(AUTH, &key(ROLE, &name), &role.encode_to_vec());
        self.state_mut().roles.insert(name.clone(), role);
        for record in self.users_with(&name) {
            let state = self.state_mut();
            let (name, user) = (record.name.clone(), User::new(record, state));
            state.users.insert(name, Arc::new(user));
        }
    }

    /// Advances the revision, so that the next password change also invalidates tokens issued in a lost history.
    pub fn skip_revisions(&mut self, revisions: u64, batch: &mut ApplyBatch<'_>) {
        self.state_mut().revision = self.state.revision.saturating_add(revisions);
        self.put_settings(batch);
    }

    /// Increments the auth revision and returns it.
    fn bump_revision(&mut self, batch: &mut ApplyBatch<'_>) -> u64 {
        self.state_mut().revision += 1;
        self.put_settings(batch);
        self.state.revision
    }

    fn put_settings(&self, batch: &mut ApplyBatch<'_>) {
        let settings = AuthSettings {
            enabled: self.state.enabled,
            revision: self.state.revision,
        };
        batch.put(AUTH, SETTINGS, &settings.encode_to_vec());
    }
}

fn has_same_range(one: &Permission, other: &Permission) -> bool {
    one.key == other.key && one.range_end == other.range_end
}

fn check_name(name: &str, empty: Rejection) -> ChangeResult {
    match name.len() {
        0 => Err(empty),
        1..=NAME_BYTES_MAX => Ok(()),
        _ => Err(Rejection::NameTooLong),
    }
}

fn grant_key(role: &str, cluster: &str) -> Vec<u8> {
    key(GRANT, &format!("{}:{role}{cluster}", role.len()))
}

fn key(kind: u8, name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + name.len());
    key.push(kind);
    key.extend_from_slice(name.as_bytes());
    key
}
