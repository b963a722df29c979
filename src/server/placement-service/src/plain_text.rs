//! Refuses addresses and names that would stop being text in the configurations, commands and paths of other brokers.
//! `apply` accepts them, so stored ones stay.

use crate::Result;
use frontend::error::ServiceError;

/// The characters that end a word or a string in a shell or a configuration file, apart from white space.
const DELIMITERS: [char; 11] = ['"', '\'', '`', '\\', '$', ';', '|', '<', '>', '(', ')'];

/// Checks the address of a broker.
pub(crate) fn check_address(address: &str) -> Result<()> {
    let is_delimiter = |letter: char| {
        letter.is_whitespace() || letter.is_control() || DELIMITERS.contains(&letter)
    };
    if address.contains(is_delimiter) {
        return Err(ServiceError::Invalid(
            "an address must be one word, such as HOST:PORT or a URL, without any of \" ' ` \\ $ ; | < > ( )",
        ));
    }
    Ok(())
}

/// Checks the name of a new group, which hooks may use as a path.
pub(crate) fn check_group_name(name: &str) -> Result<()> {
    if name.contains('/') && name.split('/').any(|part| part == "..") {
        return Err(ServiceError::Invalid(
            "a group's name must not have .. beside a slash, because hooks may use it in a path",
        ));
    }
    Ok(())
}
