#!/bin/bash
# Saves a backup as DIRECTORY/NAME-TIME.snap and, once that has succeeded, deletes all but the newest KEEP of that name.
# Usage: placement-backup DIRECTORY NAME KEEP
set -euo pipefail

if [[ $# -ne 3 || ! $3 =~ ^[1-9][0-9]*$ ]]; then
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
directory=$1 name=$2 keep=$3

# What a killed run left behind.
find "$directory" -maxdepth 1 -name '.saving-*' -mtime +0 -delete
placement-ctl snapshot save "$directory/$name-$(date --utc +%Y%m%dT%H%M%SZ).snap"

# Sorted by name, and so by time.
backups=("$directory/$name"-????????T??????Z.snap)
if ((${#backups[@]} > keep)); then
  rm --verbose -- "${backups[@]:0:${#backups[@]}-keep}"
fi
