# What is logged, where to, and when files roll. https://docs.rs/log4rs describes the format.
#
# ${log_path} is log.log_path of placement-center.toml: to move the logs, set it there, not here.
# ${log_level} is log.level of placement-center.toml, until PUT /v1/log-level changes it. A logger
# with a fixed level is not affected by either.
#
# Appender kinds: console, file, rolling_file. Triggers of a rolling_file: size, time, onstartup (as
# log4rs has them) and size_or_time, which rolls at whichever comes first; its intervals are counted
# in UTC and continue across restarts. Rolled files are renamed, not compressed: compressing would
# hold up the lines that follow.

appenders:
  # Warnings and errors, to the standard error output.
  console:
    kind: console
    target: stderr
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {l:<5} {m}{n}"
    filters:
      - kind: threshold
        level: warn

  # The server itself; everything that has no file of its own.
  server:
    kind: rolling_file
    path: "${log_path}/server.log"
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {l:<5} {t} - {m}{n}"
    policy:
      trigger:
        kind: size_or_time
        size: 64 mb
        interval: 1 day
      roller:
        kind: fixed_window
        pattern: "${log_path}/server.{}.log"
        base: 1
        count: 10

  # Consensus: elections, membership, log and snapshots.
  raft:
    kind: rolling_file
    path: "${log_path}/raft.log"
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {l:<5} {t} - {m}{n}"
    policy:
      trigger:
        kind: size_or_time
        size: 64 mb
        interval: 1 day
      roller:
        kind: fixed_window
        pattern: "${log_path}/raft.{}.log"
        base: 1
        count: 10

  # The audit log: administrative changes and who made them.
  audit:
    kind: rolling_file
    path: "${log_path}/audit.log"
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {m}{n}"
    policy:
      trigger:
        kind: size_or_time
        size: 64 mb
        interval: 1 day
      roller:
        kind: fixed_window
        pattern: "${log_path}/audit.{}.log"
        base: 1
        count: 90

  # Requests and disk operations that took too long.
  slow:
    kind: rolling_file
    path: "${log_path}/slow.log"
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {m}{n}"
    policy:
      trigger:
        kind: size_or_time
        size: 64 mb
        interval: 1 day
      roller:
        kind: fixed_window
        pattern: "${log_path}/slow.{}.log"
        base: 1
        count: 10

root:
  level: "${log_level}"
  appenders: [console, server]

# A logger takes the records whose target begins with its name. Without additive: false they would
# also go to the appenders of root.
loggers:
  consensus:
    level: "${log_level}"
    appenders: [console, raft]
    additive: false
  raft:
    level: "${log_level}"
    appenders: [console, raft]
    additive: false
  audit:
    level: info
    appenders: [audit]
    additive: false
  slow:
    level: info
    appenders: [slow]
    additive: false
