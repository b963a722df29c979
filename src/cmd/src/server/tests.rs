use super::*;

/// The value of a setting in the systemd unit.
fn unit_setting(key: &str) -> String {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../packaging/placement-center.service"
    );
    let unit = std::fs::read_to_string(path).expect("readable");
    let value = unit.lines().find_map(|line| line.strip_prefix(key));
    value.expect(key).to_owned()
}

#[test]
fn systemd_does_not_restart_after_permanent_failures() {
    let expected = format!("{} {}", code::WRONG_CONFIGURATION, code::NO_MEMBER);
    assert_eq!(unit_setting("RestartPreventExitStatus="), expected);
}

#[test]
fn systemd_stop_timeout_exceeds_the_servers() {
    let stop_timeout = unit_setting("TimeoutStopSec=").parse().expect("seconds");
    let own = Config::default().limits.shutdown_timeout + STOP_MARGIN;
    assert!(own < Duration::from_secs(stop_timeout), "{own:?}");
}
