//! The user that a request would have if authentication were enabled. It is only reported and grants nothing.

use crate::raft::{Caller, Client};
use state_machine::auth::NAME_BYTES_MAX;
use tonic::metadata::MetadataMap;

/// While authentication is disabled, a client with a login has no token. It sends this prefix instead, followed by its
/// hex-encoded user name.
const PLACEHOLDER: &str = "user-";

/// Returns the authenticated user of the current request. With authentication disabled, returns the unverified name
/// in the placeholder token or, without a token, in the client certificate. `None` if there is no login.
pub fn presented_user(metadata: &MetadataMap) -> Option<String> {
    presented(Caller::user(), &Caller::current()?.client, metadata)
}

fn presented(user: Option<String>, client: &Client, metadata: &MetadataMap) -> Option<String> {
    if user.is_some() {
        return user;
    }
    let Some(token) = metadata.get(super::authenticate::TOKEN) else {
        return Some(client.certificate_name.as_ref()?.as_str().to_owned());
    };
    let digits = token.to_str().ok()?.strip_prefix(PLACEHOLDER)?;
    if !(1..=2 * NAME_BYTES_MAX).contains(&digits.len()) {
        return None;
    }
    String::from_utf8(const_hex::decode(digits).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(author: Option<&str>, token: Option<&str>) -> Option<String> {
        let mut metadata = MetadataMap::new();
        if let Some(token) = token {
            metadata.insert("token", token.parse().expect("ASCII"));
        }
        presented(author.map(str::to_owned), &Client::default(), &metadata)
    }

    #[test]
    fn a_placeholder_names_the_user_unless_one_is_authenticated() {
        assert_eq!(user(None, Some("user-616e6e")).as_deref(), Some("ann"));
        assert_eq!(
            user(Some("bob"), Some("user-616e6e")).as_deref(),
            Some("bob")
        );
        assert_eq!(user(None, None), None);
        let long = format!("user-{}", "61".repeat(NAME_BYTES_MAX + 1));
        for wrong in ["616e6e", "user-", "user-6", "user-zz", "user-ff", &long] {
            assert_eq!(user(None, Some(wrong)), None, "{wrong}");
        }
    }
}
