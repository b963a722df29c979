#!/usr/bin/env bash
# The program and the hooks of agent.toml. The database is in DATA/pgdata. Exit code 10 asks for the offline hook.
set -euo pipefail
passwords=$(realpath "$(dirname "$0")")/pgpass
cd "$PLACEMENT_DATA"
for variable in "${!PG@}"; do [[ $variable == PGBIN ]] || unset "$variable"; done
[[ ! -e $passwords ]] || export PGPASSFILE=$passwords
# The socket is in DATA, whose own path may be too long for one.
export LC_ALL=C PGHOST=/proc/self/cwd PGPORT=${PLACEMENT_ADDRESS##*:} PGDATABASE=postgres PGCONNECT_TIMEOUT=3
address=${PLACEMENT_ADDRESS//[][]/} leader=${PLACEMENT_LEADER:-}
leader=${leader//[][]/} && primary="host=${leader%:*} port=${leader##*:}"
reserve_mb=256
# A receiver that the primary turns away also shows as streaming, for a moment.
streams="EXISTS (SELECT FROM pg_stat_wal_receiver JOIN pg_stat_activity USING (pid)
    WHERE status = 'streaming' AND backend_start < now() - interval '1s')"

# Without a database, any psql will do to ask the primary for its version.
version='' && [[ -f pgdata/PG_VERSION ]] && version=$(<pgdata/PG_VERSION)
clients=(/usr/lib/postgresql/*/bin/psql)
PATH=${PGBIN:-/usr/lib/postgresql/$version/bin}:${clients[0]%/*}:$PATH

fail() { echo "$*" >&2 && exit 1; }
# Other brokers choose their addresses, which become part of SQL and of the configuration.
check_address() { [[ $1 =~ ^[][[:alnum:]_.:%-]+$ ]] || fail "an address is not HOST:PORT: ${1@Q}"; }
require_version() {
    PATH=${PGBIN:-/usr/lib/postgresql/$1/bin}:$PATH
    [[ $(postgres -V) == *") $1"[!0-9]* ]] || fail "the database needs PostgreSQL $1: install it, or set PGBIN"
}
query() { PGOPTIONS=--statement-timeout=0 psql -XAtqw -v ON_ERROR_STOP=1 -d "$2" -c "$1"; }
# A replication connection takes SQL too, and does not count towards max_connections.
sql() { query "$1" "${2:-}" || { (($? == 2)) && query "$1" "${2:-} replication=database"; }; }
holds() { [[ $(sql "SELECT $1" "${2:-}") == t ]]; }
# Tries for so many tenths of a second. Counting tries would outlast the hook's deadline on a busy host.
await() {
    local end=$((${EPOCHREALTIME/./} + $1 * 100000))
    while ((${EPOCHREALTIME/./} < end)); do "${@:2}" 2>/dev/null && return; sleep 0.1; done
    "${@:2}"
}
configure() { printf '%s\n' "$@" >role.new && mv role.new role.conf && pg_ctl reload -s -D pgdata; }
rewind() { pg_rewind --source-server="$primary" "$@"; }
# PostgreSQL cuts a standby's name off after 63 bytes.
name_of() { if ((${#1} < 64)); then echo "$1"; else sha256sum <<<"$1" | cut -c -32; fi; }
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

# These two print a problem and fail, or print nothing.
check_room() {
    local free needed=$(($1 + reserve_mb)) && free=$(($(stat -fc '%a * %S' .) >> 20))
    ((free >= needed)) || { echo "the disk is too full: less than $needed MB are free" && false; }
}
check_layout() {
    [[ -d pgdata ]] || return 0
    local path found
    found=$(find pgdata -maxdepth 2 -type l ! -path pgdata/log ! -path 'pgdata/log/*' -print -quit)
    for path in pgdata pgdata/pg_wal; do ! mountpoint -q $path || found=$path; done
    [[ -z $found ]] || { echo "$found is a tablespace, link or mount point, which cannot be copied" && false; }
}

# Runs before the first change to a database from elsewhere.
check_adoption() {
    check_layout >&2
    ! pg_ctl status -D pgdata >/dev/null || fail "another server is running in $PWD/pgdata: stop it first"
    [[ -e empty-unlogged || -z $(find pgdata/base -name '*_init' -print -quit) ]] ||
        fail "adoption empties unlogged tables: make them logged, or agree by creating $PWD/empty-unlogged"
}

# Always starts as a standby without a primary, with limits no lower than those of the last primary.
serve() {
    [[ $version || ! -e pgdata ]] || rmdir pgdata || fail "$PWD/pgdata is not a database: it has no PG_VERSION"
    [[ $version ]] || exec sleep infinity
    require_version "$version"
    [[ -e server.conf ]] || check_adoption
    # Makes CREATE TABLESPACE fail. Its replay would crash the standbys, or write to the primary's files.
    chmod a-w pgdata/pg_tblspc
    touch pgdata/standby.signal
    tag_timeline
    echo "primary_conninfo = ''" >role.conf
    printf '%s\n' "wal_keep_size = 1GB" "include_if_exists 'pgdata/postgresql.conf'" "include 'role.conf'" >server.conf
    local name last flags=(-D pgdata --data-directory="$PWD/pgdata" --config-file="$PWD/server.conf")
    while read -r name _ last; do
        (($(postgres -C "$name" "${flags[@]}") >= last)) || flags+=("--$name=$last")
    done < <(pg_controldata pgdata | sed -n 's/xact/transaction/; /^max_.* setting:/p')
    exec postgres "${flags[@]}" -h "${address%:*}" -p "$PGPORT" -k .. \
        --cluster-name="$(name_of "$PLACEMENT_ADDRESS")" --wal-log-hints=on --wal-retrieve-retry-interval=200ms
}

# A commit waits for all of in_sync. While nothing may be committed, it waits for a standby that does not exist.
lead() {
    local standby standbys names=''
    mapfile -t standbys < <(printf %s "$PLACEMENT_IN_SYNC")
    for standby in "${standbys[@]}"; do check_address "$standby" && names+=,\"$(name_of "$standby")\"; done
    names=${names:+${#standbys[@]} (${names#,})}
    [[ $PLACEMENT_MAY_COMMIT == true ]] || names=none
    [[ -d pgdata ]] || fail "there is no database in $PWD/pgdata"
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

# Streams, or else rewinds, or else copies. The file `broken` has the epoch in which streaming has failed, and
# `repaired` that in which the offline hook has had a try. The primary's `standby.NAME` has the address behind a hash.
follow() {
    local timeline name && name=$(name_of "$PLACEMENT_ADDRESS")
    check_address "$PLACEMENT_LEADER"
    rm -rf broken copying
    await 500 holds "current_setting('placement.epoch', true) = '$PLACEMENT_EPOCH'" "$primary"
    [[ $name == "$PLACEMENT_ADDRESS" ]] ||
        sql "COPY (SELECT '$PLACEMENT_ADDRESS') TO '/proc/self/cwd/../standby.$name'" "$primary"
    timeline=$(sql "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)" "$primary")
    if grep -qsx "$PLACEMENT_EPOCH" repaired || { [[ -d pgdata ]] && shares_timeline && precedes "$timeline"; }; then
        configure "primary_conninfo = '$primary'"
        await 150 holds "$streams" && rm -f repaired && return
    fi
    # No repair helps while the primary takes no standbys.
    query IDENTIFY_SYSTEM "$primary replication=true" >/dev/null
    check_layout >&2
    holds "pg_stat_file('../uncopyable', true) IS NULL" "$primary" || fail "the primary's layout cannot be copied"
    echo "$PLACEMENT_EPOCH" >broken
    exit 10
}

# A standby first takes the last records of a primary that is shutting down, which spares that one a rewind.
stop() {
    [[ -d pgdata ]] || return 0
    [[ -e pgdata/standby.signal && ! -e pgdata/promote ]] || exit 10
    await 8 holds "count(*) = 0 FROM pg_stat_wal_receiver" || true
    configure "primary_conninfo = ''"
}
drop() { [[ ! -e pgdata && ! -e rewinding && ! -e copying ]] || exit 10; }

# Gives up before the disk is full, also if the database or something else grows meanwhile.
copy() {
    local size && size=$(sql "SELECT sum(pg_database_size(oid))::bigint >> 20 FROM pg_database" "$primary")
    check_room "$size" >&2
    # timeout passes a signal on to both of its processes.
    timeout 0 pg_basebackup -wP -c fast -D copying -d "$primary" &
    while kill -0 $! 2>/dev/null; do check_room 0 >&2 || kill $! || true; sleep 0.1; done
    wait $! || { rm -rf copying && exit 1; }
}

# Unfinished work is never called pgdata, so it is never started. Unless `follow` has asked, this is only a restart.
offline() {
    [[ $PLACEMENT_STEP != drop ]] || rm -rf pgdata rewinding copying broken repaired server.conf empty-unlogged
    [[ $PLACEMENT_STEP == follow ]] && grep -qsx "$PLACEMENT_EPOCH" broken || return 0
    version=$(sql "SELECT current_setting('server_version_num')::int / 10000" "$primary")
    require_version "$version"
    check_room 0 >&2
    if [[ -d pgdata && ! -e repaired ]] && shares_timeline && sql CHECKPOINT "$primary" &&
        [[ $(rewind -nPD pgdata 2>&1) =~ need\ to\ copy\ ([0-9]+)\ MB.*Done ]]; then
        check_room "${BASH_REMATCH[1]}" >&2
        rm -rf rewinding && mv pgdata rewinding
        rewind -PD rewinding && mv rewinding pgdata && echo "$PLACEMENT_EPOCH" >repaired && return
    fi
    copy
    touch server.conf # A copy is no adoption.
    [[ ! -d pgdata ]] || { rm -rf rewinding && mv pgdata rewinding; }
    mv -T copying pgdata && sync . && rm -rf rewinding && echo "$PLACEMENT_EPOCH" >repaired
}

# A server that refuses the query is alive. A standby pauses when the primary has raised a limit, and needs a restart.
status() {
    local shard='{"has_data": false}' timeline problem
    if problem=$(check_layout); then rm -f uncopyable; else touch uncopyable || true; fi
    problem=${problem:-$(check_room 0 || true)}
    if [[ -d pgdata ]] && ! shard=$(timeline=$(newest_history) && sql "SELECT CASE
        WHEN pg_is_in_recovery() AND pg_is_wal_replay_paused() THEN NULL ELSE json_build_object('has_data', true,
        'leading', NOT pg_is_in_recovery(), 'epoch', $((16#0${timeline%.*})), 'position', CASE WHEN pg_is_in_recovery()
            THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0'::pg_lsn,
        'following', $streams,
        'followers', (SELECT coalesce(json_object_agg(coalesce(address, application_name), flush_lsn - '0/0'), '{}')
            FROM pg_stat_replication, substring(application_name, '^[0-9a-f]{32}$') hash,
                rtrim(pg_read_file('../standby.' || hash, 0, 1024, true), chr(10)) address
            WHERE state = 'streaming' AND flush_lsn IS NOT NULL)) END"); then
        # Only 2 means no response. During an upgrade, the client programs themselves may fail.
        pg_isready -q || (($? != 2))
        shard='{"has_data": true}' problem=${problem:-psql cannot query the server}
    fi
    [[ $shard ]] || pg_ctl stop -s -D pgdata
    [[ -z $problem ]] || shard="${shard%\}}, \"problem\": \"${problem//[^[:alnum:] \/_.,:-]/?}\"}"
    local names=${PLACEMENT_SHARDS//\\/\\\\} && names=${names//\"/\\\"}
    printf '{"shards": {"%s": %s}}\n' "${names//$'\n'/\": $shard, \"}" "$shard"
}
"$1"
