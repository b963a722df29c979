//! Why a change of users and roles, or a request of a user, is refused. How it travels is the business of the
//! services.

/// A refusal. `Display` is etcd's message without its `etcdserver: ` prefix, because clients match on that text.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Refusal {
    /// Access cannot be restricted without a user `root`.
    #[error("root user does not exist")]
    NoRootUser,
    /// Access cannot be restricted while `root` does not have the role `root`.
    #[error("root user does not have root role")]
    NoRootRole,
    /// A user of that name exists.
    #[error("user name already exists")]
    UserExists,
    /// The request has no user, or names none.
    #[error("user name is empty")]
    UserEmpty,
    /// There is no such user.
    #[error("user name not found")]
    UserNotFound,
    /// A role of that name exists.
    #[error("role name already exists")]
    RoleExists,
    /// The request names no role.
    #[error("role name is empty")]
    RoleEmpty,
    /// There is no such role.
    #[error("role name not found")]
    RoleNotFound,
    /// Wrong name or wrong password; which of the two is not told.
    #[error("authentication failed, invalid user ID or password")]
    AuthenticationFailed,
    /// The user may not do that.
    #[error("permission denied")]
    PermissionDenied,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// There is no logging in while access is not restricted.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The token is not known, or not any more.
    #[error("invalid auth token")]
    InvalidToken,
    /// It would lock everybody out, or means nothing.
    #[error("invalid auth management")]
    InvalidManagement,
    /// The user was changed since it proved who it is.
    #[error("revision of auth store is old")]
    OldRevision,
    /// The request grants no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// A name is longer than names may be.
    #[error("the name is longer than 256 bytes")]
    NameTooLong,
    /// A snapshot is taking the place of the state; users are known again in a moment.
    #[error("users and roles are being read")]
    Loading,
}

impl Refusal {
    /// Every refusal at the place that is its number between members, counted from 1. Places never change.
    pub(crate) const ALL: [Refusal; 19] = [
        Refusal::NoRootUser,
        Refusal::NoRootRole,
        Refusal::UserExists,
        Refusal::UserEmpty,
        Refusal::UserNotFound,
        Refusal::RoleExists,
        Refusal::RoleEmpty,
        Refusal::RoleNotFound,
        Refusal::AuthenticationFailed,
        Refusal::PermissionDenied,
        Refusal::RoleNotGranted,
        Refusal::PermissionNotGranted,
        Refusal::NotEnabled,
        Refusal::InvalidToken,
        Refusal::InvalidManagement,
        Refusal::OldRevision,
        Refusal::PermissionNotGiven,
        Refusal::NameTooLong,
        Refusal::Loading,
    ];

    /// The number between members.
    pub(crate) fn number(self) -> u32 {
        self as u32 + 1
    }

    /// The refusal of a number.
    pub(crate) fn of_number(number: u32) -> Option<Refusal> {
        let place = usize::try_from(number).ok()?.checked_sub(1)?;
        Refusal::ALL.get(place).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_known_by_its_number() {
        for refusal in Refusal::ALL {
            assert_eq!(Refusal::of_number(refusal.number()), Some(refusal));
        }
        assert_eq!(Refusal::of_number(0), None);
        assert_eq!(Refusal::of_number(20), None);
        assert_eq!(
            Refusal::Loading.number(),
            19,
            "the last one, and no two alike"
        );
    }
}
