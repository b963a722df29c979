//! The two ways in which serving ends: the agent exits, or it registers anew.

use conventions::refusal::Refusal;
use placement_client::Code;
use std::io;
use std::path::{Path, PathBuf};

/// Ends the agent.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}: {message}", path.display())]
    File { path: PathBuf, message: String },
    #[error("cannot {action}: {cause}")]
    System { action: String, cause: io::Error },
    #[error(transparent)]
    Center(#[from] placement_client::Error),
    #[error("an address in `center` is not the gRPC port of a placement center")]
    NotACenter,
    #[error(
        "{0}; `login` or `tls.cert` must name a user with the role \"broker\", or with a grant on this \
         cluster, which a closed cluster requires (`placement-ctl team add`)"
    )]
    Access(placement_client::Error),
    /// The center has refused a request as invalid, so only another configuration helps.
    #[error(transparent)]
    Inadmissible(placement_client::Error),
    #[error("the registration has ended: {0}")]
    Unregistered(placement_client::Error),
    #[error("stopped by a second signal")]
    Interrupted,
    #[error("exiting although the program may still lead: {0}")]
    MayLead(Failure),
}

impl Error {
    pub fn file(path: &Path, message: impl ToString) -> Error {
        Error::File {
            path: path.to_owned(),
            message: message.to_string(),
        }
    }

    /// Explains a refused registration in terms of the configuration.
    pub fn registration(error: placement_client::Error) -> Error {
        // Like etcd, the center reports a missing login as an invalid argument.
        let refusal = Refusal::of(&error.to_string());
        let lacks_login = refusal == Some(Refusal::LoginMissing);
        // A new user, a restore of the center or a late mount makes these requests valid.
        let may_pass = matches!(refusal, Some(Refusal::LoginFailed | Refusal::OtherIdentity));
        match error.code() {
            Some(Code::Unimplemented) => Error::NotACenter,
            Some(Code::PermissionDenied) => Error::Access(error),
            _ if lacks_login => Error::Access(error),
            Some(Code::InvalidArgument) if !may_pass => Error::Inadmissible(error),
            _ => Error::Center(error),
        }
    }

    pub fn system(action: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
        let action = action.into();
        |cause| Error::System { action, cause }
    }
}

/// The program can no longer be trusted with its shards. Ends the registration; the agent then starts over.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);
