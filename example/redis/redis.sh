#!/usr/bin/env bash
# The program and the hooks of agent.toml. Their values come from the environment; see docs/reference/agent.md.
# Usage: redis.sh serve|lead|follow|stop|drop|status
set -euo pipefail

conf=$PWD/redis.conf
cd "$PLACEMENT_DATA"

# setting NAME: its value in redis.conf, without quotes.
setting() {
    local name value found=
    while read -r name value; do
        [[ $name != "$1" ]] || found=${value%$'\r'}
    done <"$conf"
    found=${found#[\"\']}
    echo "${found%[\"\']}"
}

password=$(setting requirepass)
[[ -z $password ]] || export REDISCLI_AUTH=$password

# send COMMAND...: sends the commands in one write, so that Redis runs no other client's command between them.
send() {
    local commands
    printf -v commands '%s\r\n' "$@"
    redis-cli -s redis.sock --pipe <<<"$commands"
}

# Addresses become part of Redis commands, so they must be single words.
check() {
    local address
    for address in "$@"; do
        if [[ ! $address =~ ^[[:alnum:]._-]+:[0-9]+$ ]]; then
            echo "redis.sh: \"$address\" is not HOST:PORT" >&2
            exit 1
        fi
    done
}

serve() {
    check "$PLACEMENT_ADDRESS"
    local host=${PLACEMENT_ADDRESS%:*} port=${PLACEMENT_ADDRESS##*:}
    if [[ $host != 127.* && $host != localhost && -z $password && $(setting protected-mode) != no ]]; then
        echo "redis.sh: protected mode refuses replicas on other machines: set requirepass in $conf" >&2
        exit 1
    fi
    # Redis would ignore the snapshot, start empty, and overwrite it. An append-only file may begin with one.
    if [[ $(setting appendonly) == yes && -e dump.rdb && ! -e appendonlydir && ! -e appendonly.aof ]]; then
        cp dump.rdb appendonly.new && sync appendonly.new && mv appendonly.new appendonly.aof
    fi
    # From standard input, where other users cannot read it.
    exec redis-server "$conf" --bind "$host" --port "$port" --replica-announce-ip "$host" - \
        <<<"$(sed -n 's/^ *requirepass /masterauth /p' "$conf")"
}

# Redis cannot wait for particular replicas, so the primary tells its clients which ones, in the hash `placement`.
# Only a script can write at maxmemory.
lead() {
    local followers=() script="#!lua flags=allow-oom\nreturn redis.call('HSET', KEYS[1], unpack(ARGV))"
    [[ -z $PLACEMENT_IN_SYNC ]] || mapfile -t followers <<<"$PLACEMENT_IN_SYNC"
    check "${followers[@]}"
    local fields="epoch $PLACEMENT_EPOCH may_commit $PLACEMENT_MAY_COMMIT in_sync \"${followers[*]}\""
    send "REPLICAOF NO ONE" "EVAL \"$script\" 1 placement $fields"
}

# replicate HOST PORT. Clients look for the primary again only when their connection ends. Some of a demoted one's
# come straight back, before its successor is known.
replicate() {
    local role closing=()
    role=$(redis-cli -s redis.sock role)
    if [[ $role == master* || $role == $'slave\n127.0.0.1\n0\n'* && $2 != 0 ]]; then
        closing=("CLIENT KILL TYPE normal" "CLIENT KILL TYPE pubsub")
    fi
    send "REPLICAOF $1 $2" "${closing[@]}"
}

follow() {
    check "$PLACEMENT_LEADER"
    replicate "${PLACEMENT_LEADER%:*}" "${PLACEMENT_LEADER##*:}"
}

# A disconnected replica keeps its data and refuses writes.
stop() {
    replicate 127.0.0.1 0
}

# Flushed as a primary, which starts a new replication history. As a replica it would later resume from its old offset.
drop() {
    send "REPLICAOF NO ONE" "CLIENT KILL TYPE replica" "FLUSHALL ASYNC" "REPLICAOF 127.0.0.1 0"
}

ask() {
    printf '%s\n' "INFO "{replication,persistence,keyspace} "HGET placement epoch" | redis-cli -s redis.sock 2>&1 || true
}

status() {
    local reply closed='max number of clients|Broken pipe|Connection reset|Server closed'
    reply=$(ask)
    # The CLIENT KILL of another hook may have closed the connection.
    [[ ! $reply =~ $closed ]] || reply=$(ask)
    awk -F '[:,=\r]' -v closed="$closed" <<<"$reply" '
        $0 ~ closed { is_full = 1 }
        /^slave[0-9]+:/ && $7 == "online" { followers = followers separator "\"" $3 ":" $5 "\": " $9; separator = ", " }
        /^db[0-9]+:|^loading:1/ { has_data = 1 }
        /^[0-9]+$/ { epoch = $1 }
        { info[$1] = $2 }
        END {
            if (!("role" in info || is_full)) { print "Redis gave no replication state: " $0 > "/dev/stderr"; exit 1 }
            # Keeps the agent from registering a Redis that could not lead yet.
            if (info["loading"] && !info["master_port"]) { print "Redis is loading its data" > "/dev/stderr"; exit 1 }
            if (ENVIRON["PLACEMENT_SHARDS"] ~ /["\\]/) { print "the group needs a plain name" > "/dev/stderr"; exit 1 }
            # After loading an append-only file, Redis 8 has only an estimate, until it leads or replicates.
            if (info["aof_enabled"] && !info["repl_backlog_active"] && info["role"] != "master")
                info["master_repl_offset"] = 0
            # There are two while a new shard waits for the drop of the last.
            count = split(ENVIRON["PLACEMENT_SHARDS"], shards, "\n")
            printf "{\"shards\": {"
            for (at = 1; at <= count; at++) {
                # It goes on serving the clients that it has.
                if (is_full) {
                    printf "\"%s\": {\"has_data\": true, ", shards[at]
                    printf "\"problem\": \"Redis closes new connections; see maxclients\"}%s", at < count ? ", " : ""
                    continue
                }
                printf "\"%s\": {\"leading\": %s, ", shards[at], info["role"] == "master" ? "true" : "false"
                is_following = info["master_link_status"] == "up" || info["master_sync_in_progress"] || info["loading"]
                if (info["master_port"]) printf "\"leader\": \"%s:%s\", ", info["master_host"], info["master_port"]
                printf "\"following\": %s, ", is_following ? "true" : "false"
                printf "\"has_data\": %s, ", has_data ? "true" : "false"
                printf "\"position\": %s, \"epoch\": %s, ", info["master_repl_offset"], epoch == "" ? 0 : epoch
                printf "\"followers\": {%s}}%s", followers, at < count ? ", " : ""
            }
            print "}}"
        }'
}

case ${1:-} in
    serve | lead | follow | stop | drop | status) "$1" ;;
    *)
        echo "usage: redis.sh serve|lead|follow|stop|drop|status" >&2
        exit 2
        ;;
esac
