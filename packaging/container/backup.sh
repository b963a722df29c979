#!/bin/bash
# Saves a backup as DIRECTORY/NAME-TIME.snap and, once that has succeeded, deletes all but the newest KEEP of that name
# and cluster id. Those of other clusters stay: this one may be an empty successor of the one that had the data.
# Usage: placement-backup DIRECTORY NAME KEEP | placement-backup list DIRECTORY
set -euo pipefail
shopt -s nullglob

# A backup's summary as JSON. It is cached in a hidden file, because computing it reads the whole backup.
summary() {
  local cache=.$1.json
  if [[ ! -s $cache || $(stat --format %.Z -- "$1") > $(stat --format %.Y -- "$cache") ]]; then
    placement-ctl --output json snapshot status "./$1" >"$cache" || return
  fi
  cat "$cache"
}

cluster_of() { summary "$1" | jq --exit-status --raw-output .cluster_id; }

save() {
  local name=$1 keep=$2 new cluster backup older=()
  # What a killed run left behind.
  find . -maxdepth 1 -name '.saving-*' -mtime +0 -delete
  new=$name-$(date --utc +%Y%m%dT%H%M%SZ).snap
  placement-ctl snapshot save "./$new"
  cluster=$(cluster_of "$new")
  # Newest first. One that cannot be read is neither counted nor deleted.
  for backup in "$name"-????????T??????Z.snap; do
    [[ $backup == "$new" || $(cluster_of "$backup") != "$cluster" ]] || older=("$backup" "${older[@]}")
  done
  for backup in "${older[@]:keep-1}"; do
    rm --verbose -- "$backup"
    rm -- ".$backup.json"
  done
}

# Verifies each backup and writes nothing, so it also works on a full volume.
list() {
  local backup
  for backup in *.snap; do
    printf '%s  ' "$PWD/$backup"
    placement-ctl --output json snapshot status "./$backup" |
      jq --raw-output '"cluster \(.cluster_id)  revision \(.revision)  keys \(.keys)"' || echo unreadable
  done
}

if [[ $# -eq 2 && $1 == list ]]; then
  cd "$2"
  list
elif [[ $# -eq 3 && $3 =~ ^[1-9][0-9]*$ ]]; then
  cd "$1"
  save "$2" "$3"
else
  sed -n 's/^# Usage: /usage: /p' "$0" >&2
  exit 2
fi
