//! Commands in messages, which an administrator pastes into a shell.

use std::borrow::Cow;

const PROGRAM: &str = "placement-ctl";
/// The commands that work on one cluster.
const OF_CLUSTER: [&str; 9] = [
    "broker",
    "consumer",
    "group",
    "operator",
    "plan",
    "rebalance",
    "restart",
    "service",
    "shard",
];

/// A name as one word of a shell. A name that could end the command within its message becomes a placeholder.
pub fn word(name: &str) -> Cow<'_, str> {
    let is_delimiter = name.contains('`') || name.contains(&format!("{PROGRAM} "));
    let quoted = shlex::try_quote(name).ok().filter(|_| !is_delimiter);
    quoted.unwrap_or(Cow::Borrowed("NAME"))
}

/// A command of `placement-ctl` with these `names` as its arguments, in backticks.
pub fn command(verb: &str, names: &[&str], flags: &str) -> String {
    let words = Vec::from_iter(names.iter().map(|name| word(name))).join(" ");
    let mut parts = if names.iter().any(|name| name.starts_with('-')) {
        vec![PROGRAM, verb, flags, "--", &words]
    } else {
        vec![PROGRAM, verb, &words, flags]
    };
    parts.retain(|part| !part.is_empty());
    format!("`{}`", parts.join(" "))
}

/// A message whose commands select the `cluster`.
pub fn in_cluster(message: &str, cluster: &str) -> String {
    let separator = if cluster.starts_with('-') { '=' } else { ' ' };
    let selecting = format!("{PROGRAM} --cluster{separator}{}", word(cluster));
    OF_CLUSTER.iter().fold(message.to_owned(), |message, noun| {
        message.replace(&format!("{PROGRAM} {noun}"), &format!("{selecting} {noun}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_reads_each_name_as_one_argument() {
        for (name, expected) in [
            (
                "web",
                "`placement-ctl --cluster 'a:b c' group update web --min-isr 2`",
            ),
            (
                "web$(x)",
                "`placement-ctl --cluster 'a:b c' group update 'web$(x)' --min-isr 2`",
            ),
            (
                "--force",
                "`placement-ctl --cluster 'a:b c' group update --min-isr 2 -- --force`",
            ),
            (
                "a`; x`",
                "`placement-ctl --cluster 'a:b c' group update NAME --min-isr 2`",
            ),
        ] {
            let message = command("group update", &[name], "--min-isr 2");
            assert_eq!(
                in_cluster(&in_cluster(&message, "a:b c"), "other"),
                expected
            );
        }
    }
}
