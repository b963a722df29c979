//! Normalizes common spellings of addresses, booleans and paths.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

/// Path prefixes that mean the home directory.
const HOME: [&str; 3] = ["~", "$HOME", "${HOME}"];

/// Reduces `http://host:port/` to `host:port`. Other text is returned unchanged, for validation to reject.
pub fn host_port(text: &str) -> String {
    let trimmed = text.trim();
    let rest = match trimmed.split_once("://") {
        Some((scheme, rest)) if matches!(scheme.to_lowercase().as_str(), "http" | "https") => rest,
        _ => trimmed,
    };
    let rest = rest.trim_end_matches('/');
    let is_clean = !rest.is_empty() && !rest.contains(|c: char| c == '/' || c.is_whitespace());
    if is_clean { rest } else { trimmed }.to_owned()
}

/// An address to listen on: an IP address, in brackets or not, or `localhost`.
pub fn ip_address(text: &str) -> Option<IpAddr> {
    let host = host_port(text);
    if host.eq_ignore_ascii_case("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    let inside = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    inside.unwrap_or(&host).parse().ok()
}

/// Normalizes an origin as browsers send it: lower case, without a trailing slash.
pub fn origin(text: &str) -> String {
    let text = text.trim_end_matches(|c: char| c == '/' || c.is_whitespace());
    text.trim_start().to_lowercase()
}

/// A boolean, as shells, YAML and INI files write it.
pub fn switch(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Expands a leading `~` or `$HOME`.
///
/// A path that exists literally is kept: earlier versions created a directory named `~`, and a node with its data there
/// must not start empty after an upgrade.
///
/// # Errors
/// The path begins with `~user` or another variable, or there is no home directory.
pub fn path(text: &str) -> Result<PathBuf, String> {
    path_from(Path::new(""), text)
}

/// Like [`path`], for a path that is relative to `directory`.
///
/// # Errors
/// As [`path`].
pub fn path_from(directory: &Path, text: &str) -> Result<PathBuf, String> {
    let literal = directory.join(text);
    if !is_unexpanded(Path::new(text)) || literal.exists() {
        return Ok(literal);
    }
    let (first, rest) = text.split_once('/').unwrap_or((text, ""));
    if !HOME.contains(&first) {
        return Err(format!(
            "only ~ and $HOME are expanded, not {first}: write the path in full, or begin it with ./ if that is the name"
        ));
    }
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    let home = home.ok_or("this user has no home directory: write the path in full")?;
    Ok(home.join(rest.trim_start_matches('/')))
}

/// Whether a shell would have replaced the beginning of the path.
pub fn is_unexpanded(path: &Path) -> bool {
    let first = path.as_os_str().as_encoded_bytes().first();
    matches!(first, Some(b'~' | b'$'))
}

/// Like [`path`], but returns the path unchanged if it is not UTF-8 or cannot be expanded.
pub fn expanded(given: &Path) -> PathBuf {
    let expanded = given.to_str().and_then(|text| path(text).ok());
    expanded.unwrap_or_else(|| given.to_owned())
}
