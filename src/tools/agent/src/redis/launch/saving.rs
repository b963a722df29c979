//! Makes a server save its data on SIGTERM, unless `redis.conf` itself asks for an append-only file. The next run
//! starts from that snapshot.

use crate::redis::conf::Conf;

/// The major and the minor number.
pub(super) type Version = (u32, u32);

const ON_SIGTERM: &str = "shutdown-on-sigterm";
const ON_SIGTERM_SINCE: Version = (7, 0);
/// Earlier versions drop their default save points when they read a file.
const DEFAULT_POINTS_SINCE: Version = (6, 2);
/// Any save point makes a server save as it stops. This one is due after 68 years.
const DISTANT_POINT: &str = "save 2147483647 2147483647\n";

fn sigterm_flags(conf: &Conf) -> Vec<String> {
    let words = conf.all(ON_SIGTERM).next().unwrap_or_default();
    words
        .iter()
        .flat_map(|word| word.split_whitespace())
        .map(str::to_lowercase)
        .collect()
}

/// Whether the user has chosen not to save, which the agent does not override.
pub(super) fn discards(conf: &Conf) -> bool {
    sigterm_flags(conf).iter().any(|flag| flag == "nosave")
}

/// A warning if the user's choice not to save can lose data. The driver's own append-only file does not make up for
/// that choice, since it may be given up.
pub(super) fn mistake(conf: &Conf) -> Option<String> {
    (discards(conf) && !conf.is("appendonly", "yes")).then(|| {
        format!(
            "with `{ON_SIGTERM} nosave`, stopping all agents loses data unless Redis has an \
             append-only file: remove it, or set `appendonly yes`"
        )
    })
}

/// The line to add to the configuration, if it needs one.
pub(super) fn directive(conf: &Conf, version: impl FnOnce() -> Option<Version>) -> Option<String> {
    if conf.is("appendonly", "yes") || discards(conf) {
        return None;
    }
    let version = version();
    if version >= Some(ON_SIGTERM_SINCE) {
        let mut flags = sigterm_flags(conf);
        flags.retain(|flag| flag != "default" && flag != "save");
        flags.push("save".to_owned());
        return Some(format!("{ON_SIGTERM} {}\n", flags.join(" ")));
    }
    let has_defaults = conf.all("save").next().is_none()
        && version.is_none_or(|version| version >= DEFAULT_POINTS_SINCE);
    (conf.get("save").is_none() && !has_defaults).then(|| DISTANT_POINT.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_saves_and_keeps_its_own_save_points() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("redis.conf");
        for (text, version, expected) in [
            ("save ''", Some((7, 0)), Some("shutdown-on-sigterm save\n")),
            (
                "shutdown-on-sigterm 'Default now'",
                Some((8, 0)),
                Some("shutdown-on-sigterm now save\n"),
            ),
            ("shutdown-on-sigterm nosave", Some((8, 0)), None),
            ("save 60 1\nsave ''", Some((6, 2)), Some(DISTANT_POINT)),
            ("save ''", None, Some(DISTANT_POINT)),
            ("", Some((6, 0)), Some(DISTANT_POINT)),
            ("", Some((6, 2)), None),
            ("save 60 1", Some((6, 2)), None),
            ("save ''\nappendonly yes", Some((6, 2)), None),
        ] {
            std::fs::write(&path, text).unwrap();
            let conf = Conf::read(&path, directory.path()).unwrap();
            assert_eq!(directive(&conf, || version).as_deref(), expected, "{text}");
        }
    }
}
