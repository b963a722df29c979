#!/usr/bin/env bash
# The program and the hooks of agent.toml. Their values come from the environment; see docs/agent.md.
# Usage: redis.sh serve|lead|follow|stop|drop|status
set -euo pipefail

conf=$PWD/redis.conf
cd "$PLACEMENT_DATA"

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
    exec redis-server "$conf" --bind "$host" --port "$port" --replica-announce-ip "$host"
}

# Redis cannot wait for particular replicas, so the primary tells its clients which ones, in the hash `placement`.
lead() {
    local followers=()
    [[ -z $PLACEMENT_IN_SYNC ]] || mapfile -t followers <<<"$PLACEMENT_IN_SYNC"
    check "${followers[@]}"
    send "REPLICAOF NO ONE" \
        "HSET placement epoch $PLACEMENT_EPOCH may_commit $PLACEMENT_MAY_COMMIT in_sync \"${followers[*]}\""
}

follow() {
    check "$PLACEMENT_LEADER"
    send "REPLICAOF ${PLACEMENT_LEADER%:*} ${PLACEMENT_LEADER##*:}"
}

# A disconnected replica keeps its data and refuses writes.
stop() {
    send "REPLICAOF 127.0.0.1 0"
}

# Flushed as a primary, which starts a new replication history. As a replica it would later resume from its old offset.
drop() {
    send "REPLICAOF NO ONE" "CLIENT KILL TYPE replica" "FLUSHALL ASYNC" "REPLICAOF 127.0.0.1 0"
}

status() {
    printf '%s\n' "INFO "{replication,persistence,keyspace} "HGET placement epoch" |
        redis-cli -s redis.sock | awk -F '[:,=\r]' '
        /^slave[0-9]+:/ && $7 == "online" { followers = followers separator "\"" $3 ":" $5 "\": " $9; separator = ", " }
        /^db[0-9]+:|^loading:1/ { has_data = 1 }
        /^[0-9]+$/ { epoch = $1 }
        { info[$1] = $2 }
        END {
            if (!("role" in info)) { print "Redis gave no replication state" > "/dev/stderr"; exit 1 }
            # Keeps the agent from registering a Redis that could not lead yet.
            if (info["loading"] && !info["master_port"]) { print "Redis is loading its data" > "/dev/stderr"; exit 1 }
            if (ENVIRON["PLACEMENT_SHARDS"] ~ /["\\]/) { print "the group needs a plain name" > "/dev/stderr"; exit 1 }
            # There are two while a new shard waits for the drop of the last.
            count = split(ENVIRON["PLACEMENT_SHARDS"], shards, "\n")
            printf "{\"shards\": {"
            for (at = 1; at <= count; at++) {
                printf "\"%s\": {\"leading\": %s, ", shards[at], info["role"] == "master" ? "true" : "false"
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
