//! User and role operations shared by all APIs: login, reads and changes. The rules for changes are in `auth`.

use super::jwt::Jwt;
use super::lockout;
use super::password::Passwords;
use super::password::{Password, PasswordsError};
use crate::audit::{Failure, audit_change, audit_failed_login, audit_result};
use crate::error::ServiceError;
use crate::members::Admin;
use crate::raft::Raft;
use crate::raft::{Caller, Deadline};
use bytes::Bytes;
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::{Login, UserRecord};
use state_machine::auth::{Author, NAME_BYTES_MAX, Rejection, State, Token};
use state_machine::machine;
use std::sync::Arc;
use std::time::Duration;

/// Placeholder log index of a login that is not applied locally yet; newer than any real one.
const NEWEST_INDEX: u64 = u64::MAX;
/// How long the response to a change of users waits for the other members.
const SPREAD_TIME: Duration = Duration::from_millis(500);
const SPREAD_POLL: Duration = Duration::from_millis(2);

/// Logs users in, and changes users and roles.
pub struct AuthService {
    pub raft: Arc<Raft>,
    pub admin: Arc<dyn Admin>,
    pub passwords: Passwords,
    /// The token signing keys, if configured.
    pub jwt: Option<Jwt>,
    /// Whether a client certificate can stand in for a password.
    pub accepts_certificates: bool,
}

impl AuthService {
    /// Exchanges a name and password for a token that every member accepts.
    ///
    /// # Errors
    /// [`Rejection::NotEnabled`], [`Rejection::AuthenticationFailed`], and as for [`Raft::write`].
    pub async fn login(
        &self,
        name: String,
        password: Password,
        deadline: Deadline,
    ) -> Result<Token, ServiceError> {
        // The password may have just been set through another member.
        if !self.read_users(deadline).await?.is_enabled() {
            return Err(Rejection::NotEnabled.into());
        }
        if name.len() > NAME_BYTES_MAX {
            // No user has such a name, and it is too long for the audit log.
            let refusal = Rejection::AuthenticationFailed;
            audit_failed_login(&"log in by a name that is too long", &refusal);
            return Err(refusal.into());
        }
        let what = format!("log in as {name:?}");
        let author = deadline
            .within(&self.raft.abort, self.verify_password(name, password))
            .await
            .map_err(crate::raft::not_applied)?;
        match author.as_ref() {
            Err(refusal) if refusal.is_denial() => audit_failed_login(&what, refusal),
            other => audit_result(&what, other),
        }
        let author = author?;
        if let Some(jwt) = &self.jwt {
            return jwt.sign(&author).ok_or(ServiceError::NoSigningKey);
        }
        let token = Token::random().map_err(|error| {
            ServiceError::internal(format_args!("cannot generate a token: {error}"))
        })?;
        let time_ms = self.raft.handle.wall_ms();
        let login = Login {
            author: Some(author.clone()),
            token_hash: token.hash().into(),
            time_ms,
        };
        let command = machine::encode_auth(Change::Login(login));
        self.raft.propose::<()>(command, deadline).await?;
        // On a follower, the log entry may arrive after the client's next request.
        let login_at = (NEWEST_INDEX, time_ms);
        self.raft
            .auth()
            .tokens()
            .add(author, &token.hash(), login_at);
        Ok(token)
    }

    /// Verifies a password and returns its user.
    pub(super) async fn verify_password(
        &self,
        name: String,
        password: Password,
    ) -> Result<Author, ServiceError> {
        let state = self.raft.users()?;
        let hash = state.user(&name).and_then(|user| user.password_hash());
        if self.passwords.check(password, hash).await? {
            Ok(Author {
                user: name,
                // The revision from before the check, so that a concurrent password change invalidates this login.
                auth_revision: state.revision(),
            })
        } else {
            Err(Rejection::AuthenticationFailed.into())
        }
    }

    /// Users and roles as of all changes that were acknowledged.
    ///
    /// # Errors
    /// As for [`Raft::read_barrier`], and [`Rejection::Loading`].
    pub async fn read_users(&self, deadline: Deadline) -> Result<Arc<State>, ServiceError> {
        self.raft.read_barrier(deadline).await?;
        self.raft.users()
    }

    /// Adds a user. Without a password it cannot log in, and authenticates only by certificate.
    ///
    /// # Errors
    /// As for [`AuthService::change_users`].
    pub async fn add_user(
        &self,
        name: String,
        password: Password,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let what = format!("add user {name:?}");
        let user = self.user_record(name, password, deadline).await?;
        self.change_users(&what, Change::AddUser(user), deadline)
            .await
    }

    /// Changes or removes a user's password, which invalidates its tokens.
    ///
    /// # Errors
    /// As for [`AuthService::change_users`].
    pub async fn set_password(
        &self,
        name: String,
        password: Password,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let what = format!("set the password of user {name:?}");
        let user = self.user_record(name, password, deadline).await?;
        self.change_users(&what, Change::SetPassword(user), deadline)
            .await
    }

    /// Builds a user record. Only the password's hash goes any further.
    async fn user_record(
        &self,
        name: String,
        password: Password,
        deadline: Deadline,
    ) -> Result<UserRecord, ServiceError> {
        let password_hash = if password.is_empty() {
            String::new()
        } else {
            deadline
                .within(&self.raft.abort, self.passwords.hash(password))
                .await
                .map_err(crate::raft::not_applied)??
        };
        Ok(UserRecord {
            name,
            password_hash,
            ..UserRecord::default()
        })
    }

    /// Changes users or roles, and records `what` in the audit log.
    ///
    /// # Errors
    /// [`ServiceError::Auth`], and as for [`Raft::write`].
    pub async fn change_users(
        &self,
        what: &str,
        change: Change,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let changing = async {
            self.refuse_lockout(&change, deadline).await?;
            self.propose_everywhere(machine::encode_auth(change), deadline)
                .await
        };
        audit_change(&what, changing).await
    }

    async fn refuse_lockout(
        &self,
        change: &Change,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let Some((caller, author)) = Caller::current().zip(Caller::user()) else {
            return Ok(());
        };
        let certificate = caller.client.certificate_name.as_ref();
        let has_certificate = certificate.is_some_and(|name| name.as_str() == author);
        if lockout::is_resignation(change, &author, has_certificate) {
            let state = self.read_users(deadline).await?;
            if state.is_enabled()
                && !lockout::has_successor(&state, &author, self.accepts_certificates)
            {
                return Err(ServiceError::Invalid(lockout::REFUSAL));
            }
        }
        Ok(())
    }

    /// Makes a change, and gives every member that responds the time to apply it. A client's next request may go to any
    /// of them, and some requests, such as the creation of a watcher, are judged without a read barrier.
    pub(super) async fn propose_everywhere(
        &self,
        command: Bytes,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        self.raft.propose::<()>(command, deadline).await?;
        let spreading = async {
            self.raft.handle.read_barrier().await.ok()?;
            let index = self.raft.state.applied().index;
            while self.lowest_applied().await? < index {
                tokio::time::sleep(SPREAD_POLL).await;
            }
            Some(())
        };
        // The change is made, whatever the other members do.
        let _ = deadline
            .no_later_than(SPREAD_TIME)
            .within(&self.raft.abort, spreading)
            .await;
        Ok(())
    }

    /// The lowest applied index among the members that respond.
    async fn lowest_applied(&self) -> Option<u64> {
        let statuses = self.admin.status_all().await.ok()?.into_iter();
        statuses
            .filter_map(|(_, status)| Some(status.ok()?.applied_index))
            .min()
    }
}

impl From<PasswordsError> for ServiceError {
    fn from(error: PasswordsError) -> ServiceError {
        match error {
            PasswordsError::Busy => consensus::ProposeError::Overloaded.into(),
            PasswordsError::Broken => ServiceError::internal("the password hasher failed"),
        }
    }
}
