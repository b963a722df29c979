//! Claims: names, locks and elections, each held by one owner at a time.

use super::{Claim, Entry, Filter, Holder, Owner, Registry, coordination, entry};
use crate::Error;
use crate::client::CallOptions;
use protocol::placement::v1::{self as wire, AcquireRequest, ReleaseRequest};
use std::time::Duration;

/// The kind of a claim. All three behave the same and differ only in purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A unique name.
    Name,
    /// Exclusive use of a resource.
    Lock,
    /// A leadership.
    Election,
}

impl From<Kind> for wire::Kind {
    fn from(kind: Kind) -> wire::Kind {
        match kind {
            Kind::Name => wire::Kind::Name,
            Kind::Lock => wire::Kind::Lock,
            Kind::Election => wire::Kind::Election,
        }
    }
}

/// The result of a claim: its current holder.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Claimed {
    /// Whether the caller holds it.
    pub is_ours: bool,
    /// The holder and its published value.
    pub holder: Holder,
    /// The holder's fencing token. Increases whenever the holder changes.
    pub token: u64,
}

impl Registry {
    /// Registers a unique name. If it is taken, the result identifies the holder.
    ///
    /// # Errors
    /// [`Error::Refused`], also when the owner is not alive, and [`Error::Unavailable`].
    pub async fn register_name(
        &self,
        name: &str,
        owner: impl Into<Owner>,
        value: impl Into<String>,
    ) -> Result<Claimed, Error> {
        let holder = owner.into().holder(value);
        self.acquire(Kind::Name, name, holder, Duration::ZERO).await
    }

    /// Looks up the holder of a name.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn whereis(&self, name: &str) -> Result<Option<Claim>, Error> {
        self.claim(Kind::Name, name).await
    }

    /// Releases a name. Returns whether the owner held it.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn unregister_name(
        &self,
        name: &str,
        owner: impl Into<Owner>,
    ) -> Result<bool, Error> {
        let holder = owner.into().holder(String::new());
        self.release(Kind::Name, name, holder).await
    }

    /// Looks up the holder of a claim.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn claim(&self, kind: Kind, name: &str) -> Result<Option<Claim>, Error> {
        let filter = Filter {
            kinds: vec![wire::Kind::from(kind).into()],
            name: name.to_owned(),
            ..Filter::default()
        };
        let found = self.list(filter).await?.into_iter().next();
        match found {
            Some(Entry {
                entry: Some(entry::Entry::Claim(claim)),
            }) => Ok(Some(claim)),
            None => Ok(None),
            Some(_) => Err(Error::missing_field("claim")),
        }
    }

    /// Acquires a claim, queueing for up to `wait` if it is taken. If the caller already holds it, only the value is
    /// updated.
    ///
    /// Dropping the future does not leave the queue: the claim is still granted when its turn comes, without notice.
    /// Call [`Registry::release`] in that case.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`]. After the latter the caller may still be queued: retry, or call
    /// [`Registry::release`].
    pub async fn acquire(
        &self,
        kind: Kind,
        name: &str,
        holder: Holder,
        wait: Duration,
    ) -> Result<Claimed, Error> {
        let message = AcquireRequest {
            cluster: self.name(),
            kind: wire::Kind::from(kind).into(),
            name: name.to_owned(),
            holder: Some(holder),
            wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            hold_ms: 0,
        };
        // Allow the normal deadline on top of the wait.
        let time = wait.saturating_add(self.client.deadline());
        let pending = self.client.call(
            CallOptions::BLOCKING.within(time),
            message,
            |channel, request| async move { coordination(channel).acquire(request).await },
        );
        let response = pending.await?;
        let claim = response.claim.unwrap_or_default();
        Ok(Claimed {
            is_ours: response.acquired,
            holder: claim.holder.unwrap_or_default(),
            token: claim.token,
        })
    }

    /// Releases a claim or leaves its queue. Returns whether the holder held it or was queued.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn release(&self, kind: Kind, name: &str, holder: Holder) -> Result<bool, Error> {
        let message = ReleaseRequest {
            cluster: self.name(),
            kind: wire::Kind::from(kind).into(),
            name: name.to_owned(),
            holder: Some(holder),
            token: 0,
        };
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, request| async move { coordination(channel).release(request).await },
        );
        Ok(pending.await?.released)
    }
}
