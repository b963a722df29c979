//! Refuses a `PLACEMENT_CTL_` variable that is meant to select a center or a user, but that nothing reads. The command
//! would go to the default center instead.

use crate::Error;
use crate::suggest::nearest;

const PREFIX: &str = "PLACEMENT_CTL_";
/// The variables that the tool reads, without the prefix.
const READ: [&str; 7] = [
    "ENDPOINT",
    "HTTP_ENDPOINT",
    "PROFILE",
    "CONFIG",
    "CACERT",
    "CERT",
    "KEY",
];
/// The global flags that have no variable, each under the name that its variable would have.
const FLAGS: [(&str, &str); 5] = [
    ("CLUSTER", "--cluster"),
    ("USER", "--user"),
    ("PASSWORD", "--password-file"),
    ("PASSWORD_FILE", "--password-file"),
    ("TIMEOUT", "--timeout"),
];

/// Checks the environment. Other names with the prefix may belong to the user's scripts.
pub fn check() -> Result<(), Error> {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let mut names = set.filter_map(|(name, value)| {
        let name = name.into_string().ok()?;
        (!host::kubernetes::is_service_variable(&name, &value)).then_some(name)
    });
    let problem = names.find_map(|name| {
        let rest = name
            .strip_prefix(PREFIX)
            .filter(|rest| !READ.contains(rest))?;
        let remedy = match FLAGS.iter().find(|(variable, _)| *variable == rest) {
            Some((_, flag)) => format!("pass {flag}"),
            None => format!("set {PREFIX}{}", nearest(rest, READ.into_iter())?),
        };
        Some(format!("nothing reads {name}: unset it, and {remedy}"))
    });
    problem.map_or(Ok(()), |problem| Err(Error::Center(problem)))
}
