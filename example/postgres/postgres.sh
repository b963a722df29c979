#!/usr/bin/env bash
# The program and the hooks of agent.toml. The database is in DATA/pgdata. Exit code 10 asks for the offline hook.
set -euo pipefail
cd "$PLACEMENT_DATA"
PATH=${PGBIN:-$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)}:$PATH
export PGHOST=$PWD PGPORT=${PLACEMENT_ADDRESS##*:} PGDATABASE=postgres PGCONNECT_TIMEOUT=3
leader=${PLACEMENT_LEADER:-} && primary="host=${leader%:*} port=${leader##*:}"

sql() { psql -XAtq -v ON_ERROR_STOP=1 -d "${2:-postgres}" -c "$1"; }
holds() { [[ $(sql "SELECT $1" "${2:-}") == t ]]; }
await() { for _ in $(seq "$1"); do "${@:2}" 2>/dev/null && return; sleep 0.1; done; "${@:2}"; }
configure() { printf '%s\n' "$@" >role.new && mv role.new role.conf && pg_ctl reload -s -D pgdata; }
rewind() { LC_ALL=C pg_rewind --source-server="$primary" "$@"; }
newest_history() { find pgdata/pg_wal/ -maxdepth 1 -name '*.history' -printf '%f\n' | sort | tail -n 1; }
# Two servers that are promoted in turn can choose the same timeline number. A random comment tells the two apart.
tag_timeline() {
    local file=pgdata/pg_wal/ && file+=$(newest_history)
    [[ -d $file || $(tail -n 1 "$file") == \#* ]] || { echo "# $SRANDOM$SRANDOM" >>"$file" && sync "$file"; }
}
shares_timeline() {
    local file && file=$(newest_history)
    [[ -z $file || $(<"pgdata/pg_wal/$file") == "$(sql "SELECT pg_read_file('pg_wal/$file')" "$primary")" ]]
}

# Always starts as a standby without a primary, with limits no lower than those of the last primary.
serve() {
    [[ -d pgdata ]] || exec sleep infinity
    touch pgdata/standby.signal && tag_timeline && echo "primary_conninfo = ''" >role.conf
    printf '%s\n' "wal_keep_size = 1GB" "include_if_exists 'pgdata/postgresql.conf'" "include 'role.conf'" >server.conf
    local name last flags=(-D pgdata --config-file="$PWD/server.conf")
    while read -r name _ last; do
        (($(postgres -C "$name" "${flags[@]}") >= last)) || flags+=("--$name=$last")
    done < <(LC_ALL=C pg_controldata pgdata | sed -n 's/xact/transaction/; /^max_.* setting:/p')
    exec postgres "${flags[@]}" -h "${PLACEMENT_ADDRESS%:*}" -p "$PGPORT" -k "$PWD" \
        --cluster-name="$PLACEMENT_ADDRESS" --wal-log-hints=on --wal-retrieve-retry-interval=200ms
}

# A commit waits for all of in_sync. While nothing may be committed, it waits for a standby that does not exist.
lead() {
    local names=${PLACEMENT_IN_SYNC:+$(wc -l <<<"$PLACEMENT_IN_SYNC") (\"${PLACEMENT_IN_SYNC//$'\n'/\",\"}\")}
    [[ $PLACEMENT_MAY_COMMIT == true ]] || names=none
    [[ -d pgdata ]] || { echo "there is no database in $PWD/pgdata" && exit 1; }
    await 500 pg_isready
    configure "synchronous_standby_names = '$names'"
    await 50 holds "current_setting('synchronous_standby_names') = '$names'"
    holds "NOT pg_is_in_recovery() OR pg_promote()"
    tag_timeline
    configure "synchronous_standby_names = '$names'" "placement.epoch = $PLACEMENT_EPOCH"
}

# A standby with WAL that the primary lacks must not connect: it would confirm commits at those positions.
precedes() {
    local own fork && own=$(newest_history) && own=$((16#0${own%.*}))
    configure "primary_conninfo = ''"
    await 300 holds "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'RecoveryRetrieveRetryInterval')" || return
    fork=$(sql "SELECT pg_read_file('pg_wal/$1.history')" "$primary" | awk "\$1 == $((own ? own : 1)) { print \$2 }")
    ((own == 16#$1)) || holds "pg_last_wal_replay_lsn() <= '${fork:-0/0}'"
}

# Streams, or else rewinds, or else copies. The file `repaired` has the epoch in which the offline hook has had a try.
follow() {
    await 500 holds "current_setting('placement.epoch', true) = '$PLACEMENT_EPOCH'" "$primary"
    timeline=$(sql "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)" "$primary")
    if grep -qsx "$PLACEMENT_EPOCH" repaired || { [[ -d pgdata ]] && shares_timeline && precedes "$timeline"; }; then
        configure "primary_conninfo = '$primary'"
        await 150 holds "status = 'streaming' FROM pg_stat_wal_receiver" && rm -f repaired && return
    fi
    holds true "$primary" && exit 10
}

# A standby first takes the last records of a primary that is shutting down, which spares that one a rewind.
stop() {
    [[ -d pgdata ]] || return 0
    [[ -e pgdata/standby.signal && ! -e pgdata/promote ]] || exit 10
    await 8 holds "count(*) = 0 FROM pg_stat_wal_receiver" || true
    configure "primary_conninfo = ''"
}
drop() { [[ ! -e pgdata && ! -e rewinding && ! -e copying ]] || exit 10; }

# Unfinished work is never called pgdata, so it is never started.
offline() {
    [[ $PLACEMENT_STEP != drop ]] || rm -rf pgdata rewinding copying repaired
    [[ $PLACEMENT_STEP == follow ]] || return 0
    sql CHECKPOINT "$primary"
    if [[ -d pgdata && ! -e repaired ]] && shares_timeline && [[ $(rewind -nD pgdata 2>&1) == *rewinding* ]]; then
        rm -rf rewinding && mv pgdata rewinding
        rewind -PD rewinding && mv rewinding pgdata && echo "$PLACEMENT_EPOCH" >repaired && return
    fi
    { rm -rf copying && pg_basebackup -P -c fast -D copying -d "$primary"; } || exit
    [[ ! -d pgdata ]] || { rm -rf rewinding && mv pgdata rewinding; }
    mv copying pgdata && sync . && rm -rf rewinding && echo "$PLACEMENT_EPOCH" >repaired
}

# A server that refuses the query is alive. A standby pauses when the primary has raised a limit, and needs a restart.
status() {
    local shard='{"has_data": false}' timeline
    [[ ! -d pgdata ]] || shard=$(timeline=$(newest_history) && sql "SELECT CASE
        WHEN pg_is_in_recovery() AND pg_is_wal_replay_paused() THEN NULL ELSE json_build_object('has_data', true,
        'leading', NOT pg_is_in_recovery(), 'epoch', $((16#0${timeline%.*})), 'position', CASE WHEN pg_is_in_recovery()
            THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0'::pg_lsn,
        'followers', (SELECT coalesce(json_object_agg(application_name, flush_lsn - '0/0'::pg_lsn), '{}')
            FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn IS NOT NULL)) END") ||
        { shard='{"has_data": true}' && { pg_isready -q || (($? == 1)); }; }
    [[ $shard ]] || pg_ctl stop -s -D pgdata
    printf '{"shards": {"%s": %s}}\n' "${PLACEMENT_SHARDS//$'\n'/\": $shard, \"}" "$shard"
}
"$1"
