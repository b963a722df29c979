//! Tests of levels, rotation, line format, per-logger files and invalid configurations.

use std::fs;
use std::path::Path;

use log::{Level as Severity, Log, Record};
use tempfile::TempDir;

use super::*;
use host::clock;

struct Fixture {
    directory: TempDir,
    options: LogOptions,
}

/// A fixture that logs to a new directory, with the given log4rs.yaml or the shipped one.
fn fixture(yaml: Option<&str>) -> Fixture {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = match yaml {
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../config/log4rs.yaml"),
        Some(text) => {
            let file = directory.path().join("log4rs.yaml");
            fs::write(&file, text).expect("the temporary file can be written");
            file
        }
    };
    let path = directory.path().join("logs");
    let options = LogOptions {
        file,
        is_file_explicit: true,
        path,
        level: LevelFilter::Info,
        is_level_explicit: false,
    };
    Fixture { directory, options }
}

impl Fixture {
    fn open(&self) -> (log4rs::Logger, Logging) {
        check(&self.options).expect("the check passes what can be opened");
        Logging::open(&self.options).expect("the configuration is valid")
    }

    fn text(&self, file: &str) -> String {
        fs::read_to_string(self.options.path.join(file)).expect("the log file exists")
    }

    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.options.path).expect("the log directory exists");
        let name = |entry: fs::DirEntry| entry.file_name().into_string().expect("names are UTF-8");
        let mut names: Vec<String> = entries
            .map(|entry| name(entry.expect("it can be listed")))
            .collect();
        names.sort();
        names
    }

    fn check_error(&self) -> String {
        let message = check(&self.options)
            .expect_err("this must be refused")
            .to_string();
        assert!(!message.contains('\n'), "one line: {message}");
        assert!(!self.options.path.exists(), "a check creates nothing");
        message
    }
}

fn emit(logger: &log4rs::Logger, target: &str, level: Severity, message: &str) {
    logger.log(
        &Record::builder()
            .target(target)
            .level(level)
            .args(format_args!("{message}"))
            .build(),
    );
    Log::flush(logger);
}

#[test]
fn each_logger_has_its_own_file() {
    let fixture = fixture(None);
    let (logger, _logging) = fixture.open();
    let kinds = [
        ("server.log", "placement_center::node", "serving"),
        ("raft.log", "consensus::driver", "elected"),
        ("raft.log", "raft", "stepped"),
        ("audit.log", "audit", "user root created"),
        ("slow.log", "slow", "range took 2 s"),
    ];
    for (_, target, message) in kinds {
        emit(&logger, target, Severity::Info, message);
    }
    for file in ["server.log", "raft.log", "audit.log", "slow.log"] {
        let text = fixture.text(file);
        for (expected_file, _, message) in kinds {
            assert_eq!(
                text.contains(message),
                expected_file == file,
                "{message:?} in {file}"
            );
        }
    }
}

#[test]
fn log_path_moves_every_file() {
    let mut fixture = fixture(None);
    fixture.options.path = fixture.directory.path().join("else \"where\": #1/deep");
    let (logger, _logging) = fixture.open();
    emit(&logger, "x", Severity::Info, "hello");
    assert_eq!(
        fixture.files(),
        ["audit.log", "raft.log", "server.log", "slow.log"]
    );
    assert!(fixture.text("server.log").contains("hello"));
}

#[test]
fn lines_have_the_shipped_format() {
    let fixture = fixture(None);
    let (logger, _logging) = fixture.open();
    emit(
        &logger,
        "placement_center::node",
        Severity::Info,
        "a message",
    );
    let text = fixture.text("server.log");
    let (time, rest) = text.split_once(' ').expect("the time comes first");
    assert_eq!(rest, "INFO  placement_center::node - a message\n");
    assert_eq!(time.len(), "2026-01-02T03:04:05.678Z".len(), "{time}");
    assert!(time.ends_with('Z'), "{time}");
}

#[test]
fn level_applies_and_can_be_changed() {
    let fixture = fixture(None);
    let (logger, logging) = fixture.open();
    assert_eq!(logging.level(), LevelFilter::Info);
    emit(&logger, "x", Severity::Debug, "one");
    emit(&logger, "consensus", Severity::Debug, "one");
    logging
        .set_level(LevelFilter::Debug)
        .expect("the level can be changed");
    assert_eq!(logging.level(), LevelFilter::Debug);
    emit(&logger, "x", Severity::Debug, "two");
    emit(&logger, "consensus", Severity::Debug, "two");
    logging
        .set_level(LevelFilter::Error)
        .expect("the level can be changed");
    emit(&logger, "x", Severity::Warn, "three");
    emit(&logger, "audit", Severity::Info, "audited");
    for file in ["server.log", "raft.log"] {
        let text = fixture.text(file);
        assert!(
            !text.contains("one") && text.contains("two") && !text.contains("three"),
            "{file}: {text}"
        );
    }
    assert!(
        fixture.text("audit.log").contains("audited"),
        "a fixed level does not follow"
    );
}

/// A configuration with one rolling file and the given trigger.
fn rolling(trigger: &str) -> String {
    format!(
        "appenders:\n  server:\n    kind: rolling_file\n    path: \"${{log_path}}/server.log\"\n    \
         encoder: {{ pattern: \"<{{m}}>{{n}}\" }}\n    policy:\n      trigger: {trigger}\n      roller: \
         {{ kind: fixed_window, pattern: \"${{log_path}}/server.{{}}.log\", base: 1, count: 2 }}\n\
         root:\n  level: \"${{log_level}}\"\n  appenders: [server]\n"
    )
}

#[test]
fn files_rotate_by_size_and_oldest_are_deleted() {
    let fixture = fixture(Some(&rolling(
        "{ kind: size_or_time, size: 100 b, interval: 1000 weeks }",
    )));
    let (logger, _logging) = fixture.open();
    for line in 0..12 {
        emit(&logger, "x", Severity::Info, &format!("{line:040}"));
    }
    assert_eq!(
        fixture.files(),
        ["server.1.log", "server.2.log", "server.log"]
    );
    assert_eq!(fixture.text("server.log").lines().count(), 3);
    assert!(
        fixture.text("server.log").contains("11>"),
        "the newest line is in the open file"
    );
    assert!(fixture.text("server.1.log").contains("08>"));
}

#[test]
fn file_of_earlier_interval_rotates_on_first_write() {
    let fixture = fixture(Some(&rolling(
        "{ kind: size_or_time, size: 1 gb, interval: 1 day }",
    )));
    fs::create_dir(&fixture.options.path).expect("the log directory can be made");
    let old = fixture.options.path.join("server.log");
    fs::write(&old, "<yesterday>\n").expect("the log file can be written");
    let now = clock_time(clock::unix_seconds() - 2 * 86_400);
    fs::File::options()
        .append(true)
        .open(&old)
        .and_then(|file| file.set_modified(now))
        .expect("its time can be set");
    let (logger, _logging) = fixture.open();
    emit(&logger, "x", Severity::Info, "today");
    emit(&logger, "x", Severity::Info, "today again");
    assert_eq!(fixture.text("server.1.log"), "<yesterday>\n");
    assert_eq!(fixture.text("server.log"), "<today>\n<today again>\n");
}

fn clock_time(seconds: u64) -> std::time::SystemTime {
    std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds)
}

#[test]
fn builtin_triggers_still_work() {
    let fixture = fixture(Some(&rolling("{ kind: size, limit: 100 b }")));
    let (logger, _logging) = fixture.open();
    for line in 0..6 {
        emit(&logger, "x", Severity::Info, &format!("{line:040}"));
    }
    assert!(
        fixture.files().contains(&"server.1.log".to_owned()),
        "{:?}",
        fixture.files()
    );
}

#[test]
fn level_change_does_not_disturb_rotation() {
    let fixture = fixture(Some(&rolling(
        "{ kind: size_or_time, size: 100 b, interval: 1 day }",
    )));
    let (logger, logging) = fixture.open();
    for line in 0..6 {
        emit(&logger, "x", Severity::Info, &format!("{line:040}"));
        logging
            .set_level(LevelFilter::Debug)
            .expect("the level can be changed");
    }
    let lines: usize = fixture
        .files()
        .iter()
        .map(|file| fixture.text(file).lines().count())
        .sum();
    assert_eq!(lines, 6, "no line is lost");
}

#[test]
fn only_explicit_level_overrides_fixed_root_level() {
    let fixed = rolling("{ kind: size, limit: 1 mb }").replace("\"${log_level}\"", "warn");
    let mut fixture = fixture(Some(&fixed));
    assert_eq!(fixture.open().1.level(), LevelFilter::Warn);
    fixture.options.is_level_explicit = true;
    let (logger, logging) = fixture.open();
    assert_eq!(logging.level(), LevelFilter::Info);
    logging
        .set_level(LevelFilter::Trace)
        .expect("the level can be changed");
    emit(&logger, "x", Severity::Trace, "detail");
    assert!(fixture.text("server.log").contains("detail"));
}

#[test]
fn only_default_file_may_be_missing() {
    let mut fixture = fixture(None);
    fixture.options.file = fixture.directory.path().join("absent.yaml");
    let message = fixture.check_error();
    assert!(
        message.contains("absent.yaml") && message.contains("No such file"),
        "{message}"
    );
    fixture.options.is_file_explicit = false;
    let (logger, _logging) = fixture.open();
    emit(&logger, "x", Severity::Info, "hello");
    assert!(fixture.text("server.log").contains("hello"));
}

#[test]
fn invalid_files_are_rejected_with_location() {
    let good = rolling("{ kind: size, limit: 1 mb }");
    let table = [
        ("root:\n  level: [".to_owned(), "line 2"),
        ("- a\n- b\n".to_owned(), "expected struct"),
        (String::new(), "missing field"),
        (good.replace("level: ", "levle: "), "unknown field `levle`"),
        (
            good.replace("\"${log_level}\"", "loud"),
            "`loud`, expected one of `OFF`, `ERROR`",
        ),
        (
            good.replace("kind: rolling_file", "kind: floppy"),
            "appender server: no appender deserializer for kind `floppy`",
        ),
        (
            good.replace("appenders: [server]", "appenders: [nobody]"),
            "nobody",
        ),
        (
            good.replace("{m}", "{zzz}"),
            "appender server: encoder: pattern: unknown formatter `zzz`",
        ),
        (
            good.replace("{m}", "{d(%!)} {m}"),
            "appender server: encoder: pattern: a date format",
        ),
        (
            good.replace("${log_path}", "${LOGS}"),
            "has a placeholder other than ${log_path}",
        ),
        (
            good.replace("limit: 1 mb", "limit: much"),
            "appender server: policy",
        ),
        (
            rolling("{ kind: size_or_time, size: 1 mb }"),
            "Missing field interval",
        ),
        (
            rolling("{ kind: size_or_time, size: 1 mb, interval: 1 fortnight }"),
            "is not a number with one of the units",
        ),
        (
            rolling("{ kind: size_or_time, size: 0 mb, interval: 1 day }"),
            "must be more than 0",
        ),
        (
            good.replace("${log_path}/server.log", "/proc/server.log"),
            "cannot create /proc/server.log",
        ),
        (
            good.replace("${log_path}/server.log", "/"),
            "cannot write /",
        ),
        (
            good.replace("server.{}.log", "server.log"),
            "pattern does not contain",
        ),
        (format!("{good}refresh_rate: often\n"), "refresh_rate"),
    ];
    for (yaml, expected) in table {
        let message = fixture(Some(&yaml)).check_error();
        assert!(
            message.contains(expected),
            "expected {expected:?}, got: {message}"
        );
        assert!(message.contains("log4rs.yaml"), "{message}");
    }
}

#[test]
fn file_of_an_ordinary_log4rs_program_is_read() {
    let fixture = fixture(Some(
        "refresh_rate: 30 seconds\nappenders:\n  main:\n    kind: file\n    \
         path: ${log_path}/$ENV{CARGO_PKG_NAME}.log\n    encoder: { kind: json }\nroot:\n  appenders: [main]\n",
    ));
    let (logger, _logging) = fixture.open();
    emit(&logger, "a", Severity::Debug, "hello");
    assert_eq!(fixture.files(), ["admin-service.log"]);
    let line: serde_json::Value =
        serde_json::from_str(&fixture.text("admin-service.log")).expect("JSON");
    assert_eq!(line["message"], "hello");
}

#[test]
fn write_errors_are_counted_and_ignored() {
    let fixture = fixture(Some(
        &rolling("{ kind: size, limit: 1 mb }").replace("${log_path}/server.log", "/dev/full"),
    ));
    let (logger, logging) = fixture.open();
    for _ in 0..5 {
        emit(&logger, "x", Severity::Info, "into the void");
    }
    let lost = logging.appenders[0].lines_lost().1;
    assert_eq!(lost, 5);
}

#[test]
fn console_appender_is_detected() {
    assert!(fixture(None).open().1.reaches_console());
    assert!(
        !fixture(Some(&rolling("{ kind: size, limit: 1 mb }")))
            .open()
            .1
            .reaches_console()
    );
}

#[test]
fn a_file_that_was_renamed_or_deleted_is_opened_again() {
    let fixture = fixture(None);
    let (logger, _logging) = fixture.open();
    let path = |name| fixture.options.path.join(name);
    emit(&logger, "audit", Severity::Info, "first");
    fs::rename(path("audit.log"), path("audit.log.1")).unwrap();
    fs::write(path("audit.log"), "").unwrap();
    emit(&logger, "audit", Severity::Info, "after logrotate");
    assert!(fixture.text("audit.log").ends_with("after logrotate\n"));
    assert!(fixture.text("audit.log.1").ends_with("first\n"));
    fs::remove_dir_all(&fixture.options.path).unwrap();
    emit(&logger, "audit", Severity::Info, "after rm");
    assert!(fixture.text("audit.log").ends_with("after rm\n"));
}

#[test]
fn lost_lines_are_marked_once_the_file_can_be_written_again() {
    let fixture = fixture(None);
    let (logger, logging) = fixture.open();
    let file = fixture.options.path.join("audit.log");
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    emit(&logger, "audit", Severity::Info, "lost");
    emit(&logger, "audit", Severity::Info, "lost");
    assert!(logging.lines_lost().contains(&("audit", 2)));
    fs::remove_dir(&file).unwrap();
    emit(&logger, "audit", Severity::Info, "kept");
    assert!(fixture.text("audit.log").contains("2 lines were lost"));
}
