#!/bin/bash
# Writes released-4.tar.gz, whose contents released/format_4.rs describes.
# Run it on Linux with the binary of release 0.4. Backdate it, so that no test machine's clock is behind the data:
#
#     faketime -m --exclude-monotonic -f -6y released-4.sh BINARY
set -euo pipefail

binary=$(realpath "${1:?usage: released-4.sh BINARY}")
archive=$(realpath "$(dirname "$0")")/released-4.tar.gz
[[ $("$binary" --version) == "kastle 0.4."* ]] || { echo "$binary is not release 0.4" >&2; exit 2; }
dir=$(mktemp -d)
cd "$dir"
trap 'jobs -p | xargs -r kill -9; wait; rm -rf "$dir"' EXIT

# The metadata keeps these addresses. No test uses this host or these ports.
host=127.0.4.1
source=$host:9474

kastle() { "$binary" "$@" -b $host:9471; }
at_source() { "$binary" "$@" -b $source; }

# await PATTERN COMMAND...
await() {
    for _ in {1..120}; do
        [[ $("${@:2}" 2>&1) =~ $1 ]] && return
        sleep 0.5
    done
    echo "no '$1' in the output of: ${*:2}" >&2
    exit 1
}

# start NAME CLUSTER_ID SETTING...
start() {
    printf '%s\n' "log.dirs=$dir/$1" http.listener= controller.listener.names=CONTROLLER \
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT \
        offsets.topic.num.partitions=1 offsets.topic.replication.factor=1 group.initial.rebalance.delay.ms=0 \
        log.retention.ms=-1 offsets.retention.minutes=2147483647 log.trash.retention.ms=31536000000000 \
        log.trash.min.free.bytes=0 "${@:3}" >"$1.properties"
    "$binary" storage format --cluster-id "$2" --config "$1.properties"
    "$binary" start "$1.properties" >"$1.out" 2>"$1.log" &
    await serves cat "$1.out"
}

id=$("$binary" storage random-uuid)
start source "$("$binary" storage random-uuid)" node.id=1 process.roles=broker,controller \
    controller.quorum.voters=1@$host:9475 listeners=PLAINTEXT://$source,CONTROLLER://$host:9475
start data "$id" node.id=1 process.roles=broker,controller \
    controller.quorum.voters=1@$host:9472 listeners=PLAINTEXT://$host:9471,CONTROLLER://$host:9472 \
    schema.registry.listener=$host:9476 balancer.window.ms=2000 metadata.log.max.snapshot.interval.ms=2000

# The trash.
kastle topics create deleted --config max.message.bytes=54321
kastle topics create trimmed restored purged
for topic in deleted trimmed restored purged; do seq 20 | kastle produce $topic; done
kastle consume deleted --group billing --from-beginning --max 5
kastle records delete trimmed --before-offset 15 --yes
kastle topics delete deleted restored --yes
kastle topics delete purged --purge --yes
kastle topics restore restored --yes
kastle configs set --topic restored deletion.protection.enable=true

# Schemas.
kastle schemas register orders-value --type avro <<<'{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}'
kastle schemas register money --type protobuf <<<'syntax = "proto3"; message Money { int32 cents = 1; }'
kastle schemas register orders-key --type protobuf --reference money.proto=money:1 \
    <<<'syntax = "proto3"; import "money.proto"; message Key { Money total = 1; }'
kastle schemas register notes --type json <<<'{"type":"string"}'
kastle schemas register dropped --type avro <<<'"int"'
kastle schemas delete dropped --permanent --yes
kastle topics create orders --config confluent.value.schema.validation=true
kastle produce orders --encode key,value --key-separator '|' <<<'{"total":{"cents":7}}|{"id":1}'

# Mirrors.
for name in running promoted; do
    at_source topics create $name
    seq 20 | at_source produce $name
    at_source consume $name --group $name --from-beginning --max 5
    kastle mirrors create $name --source $source --topics $name --wait
    await "$name +0 +5" kastle groups lag $name
done
kastle mirrors promote promoted --yes
seq 21 30 | kastle produce promoted

# A move that the throttle holds up. Its records are larger than one fetch.
kastle topics create moved
seq -f %01000g 300 | kastle produce moved --compression none
kastle configs set --broker-defaults balancer.mode=automatic balancer.max.bytes.per.second=1024 \
    'balancer.excluded.topics=_*,deleted,trimmed,restored,orders,running,promoted'
seq -f %01000g 301 600 | kastle produce moved --compression none
start data2 "$id" node.id=2 process.roles=broker controller.quorum.voters=1@$host:9472 \
    listeners=PLAINTEXT://$host:9473 replica.fetch.max.bytes=1024
await 'state: moving' kastle balancer status
# The next snapshot includes the move.
sleep 5
await 'state: moving' kastle balancer status --moves

jobs -p | xargs kill -9
wait
tar czf "$archive" --sparse --exclude .kastle_headroom data data2 source
