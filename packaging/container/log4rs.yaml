# Logging in a container: everything goes to standard error. The audit log is also kept on the volume, in at most
# 256 MiB, because the console and the HTTP API read it from there. config/log4rs.yaml explains the format.

appenders:
  console:
    kind: console
    target: stderr
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {l:<5} {t} - {m}{n}"

  audit:
    kind: rolling_file
    path: "${log_path}/audit.log"
    encoder:
      pattern: "{d(%Y-%m-%dT%H:%M:%S%.3f)(utc)}Z {m}{n}"
    policy:
      trigger:
        kind: size
        limit: 64 mb
      roller:
        kind: fixed_window
        pattern: "${log_path}/audit.{}.log"
        base: 1
        count: 3

root:
  level: "${log_level}"
  appenders: [console]

loggers:
  audit:
    level: info
    appenders: [audit]
  slow:
    level: info
