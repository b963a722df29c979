//! Errors for rejected auth changes and unauthorized requests. The services map them to wire statuses.

/// An auth error. `Display` is etcd's message without the `etcdserver: ` prefix, because clients match on that text.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Rejection {
    /// Enabling authentication requires a user `root`.
    #[error("root user does not exist")]
    NoRootUser,
    /// Enabling authentication requires that `root` has the role `root`.
    #[error("root user does not have root role")]
    NoRootRole,
    /// A user of that name exists.
    #[error("user name already exists")]
    UserExists,
    /// The request is unauthenticated, or the user name is empty.
    #[error("user name is empty")]
    UserEmpty,
    /// There is no such user.
    #[error("user name not found")]
    UserNotFound,
    /// A role of that name exists.
    #[error("role name already exists")]
    RoleExists,
    /// The role name is empty.
    #[error("role name is empty")]
    RoleEmpty,
    /// There is no such role.
    #[error("role name not found")]
    RoleNotFound,
    /// Wrong user name or password; deliberately does not say which.
    #[error("authentication failed, invalid user ID or password")]
    AuthenticationFailed,
    /// The user lacks a required permission.
    #[error("permission denied")]
    PermissionDenied,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// Login is not possible while authentication is disabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// The token is unknown or has expired.
    #[error("invalid auth token")]
    InvalidToken,
    /// The change is invalid or would lock out all users.
    #[error("invalid auth management")]
    InvalidManagement,
    /// The user was recreated or its password changed since it logged in.
    #[error("revision of auth store is old")]
    OldRevision,
    /// The grant request contains no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// A name exceeds the length limit.
    #[error("the name is longer than 256 bytes")]
    NameTooLong,
    /// A snapshot is replacing the state. Transient.
    #[error("users and roles are being read")]
    Loading,
}

impl Rejection {
    /// All variants, ordered by their 1-based wire number between members. Never reorder.
    pub const ALL: [Rejection; 19] = [
        Rejection::NoRootUser,
        Rejection::NoRootRole,
        Rejection::UserExists,
        Rejection::UserEmpty,
        Rejection::UserNotFound,
        Rejection::RoleExists,
        Rejection::RoleEmpty,
        Rejection::RoleNotFound,
        Rejection::AuthenticationFailed,
        Rejection::PermissionDenied,
        Rejection::RoleNotGranted,
        Rejection::PermissionNotGranted,
        Rejection::NotEnabled,
        Rejection::InvalidToken,
        Rejection::InvalidManagement,
        Rejection::OldRevision,
        Rejection::PermissionNotGiven,
        Rejection::NameTooLong,
        Rejection::Loading,
    ];

    /// The wire number used between members.
    pub(crate) fn number(self) -> u32 {
        self as u32 + 1
    }

    /// Inverse of `number`.
    pub(crate) fn from_number(number: u32) -> Option<Rejection> {
        let index = usize::try_from(number).ok()?.checked_sub(1)?;
        Rejection::ALL.get(index).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wire_numbers_round_trip() {
        for rejection in Rejection::ALL {
            assert_eq!(Rejection::from_number(rejection.number()), Some(rejection));
        }
        assert_eq!(Rejection::from_number(0), None);
        assert_eq!(Rejection::from_number(20), None);
        assert_eq!(
            Rejection::Loading.number(),
            19,
            "numbers are unique and end here"
        );
    }
}
