#!/usr/bin/env bash
# Compares the two backends of the log on three local nodes, interleaved: puts by 1 and by 64
# clients, puts of 16 KiB, and pgbench's default transaction at scale 10 with 16 clients.
#
#     benches/backends.sh PROGRAM [ROUNDS] [SECONDS]
#
# Needs `pgbench`. Prints operations a second, one line for each backend and round.
set -euo pipefail

palisade=$(realpath "${1:?usage: benches/backends.sh PROGRAM [ROUNDS] [SECONDS]}")
rounds=${2:-5}
seconds=${3:-5}
port=15532
export PGHOST=127.0.0.1 PGPORT=$((port + 900)) PGUSER=postgres PGDATABASE=postgres

# On a disk: /tmp may be a tmpfs.
dir=$(mktemp -d -p "${TMPDIR:-/var/tmp}")
cd "$dir"

nodes=()
stop_nodes() {
    ((${#nodes[@]} == 0)) || kill "${nodes[@]}" || true
    wait
    nodes=()
}
trap 'stop_nodes; rm -rf "$dir"' EXIT

row() { printf '%12s' "$@" && echo; }

# Prints the rate of puts with the backend $1. The other arguments go to `palisade bench`.
puts() {
    "$palisade" bench --log-backend "$@" --mode raft --seconds "$seconds" --data-dir . \
        --json results.json &>>bench.log
    grep -m 1 -o '"ops_per_s": *[0-9]*' results.json | grep -m 1 -o '[0-9]*$'
}

# Starts the nodes of `palisade dev` on its directory, with the backend $1.
start_nodes() {
    local node
    for node in 0 1 2; do
        { cat sql/dev-$node.toml && printf '[log]\nbackend = "%s"\n' "$1"; } >sql/node-$node.toml
        "$palisade" start --config sql/node-$node.toml 2>>nodes.log &
        nodes+=($!)
    done
    # This also fills the caches.
    until pgbench --no-vacuum --client 16 --jobs 2 --time 3 &>/dev/null; do
        kill -0 $! && sleep 0.2 || exit
    done
}

"$palisade" dev --data-dir sql --port $port >dev.log &
nodes=($!)
until grep -qs psql dev.log; do kill -0 $! && sleep 0.2 || exit; done
pgbench --initialize --quiet --scale 10 2>/dev/null
# Lets the ranges settle.
pgbench --no-vacuum --client 16 --jobs 2 --time 15 &>/dev/null
stop_nodes

row '' 'puts, 1' 'puts, 64' '16 KiB, 64' pgbench
for round in $(seq "$rounds"); do
    backends=(mapped direct)
    ((round % 2)) || backends=(direct mapped)
    for backend in "${backends[@]}"; do
        rates=("$(puts "$backend" --clients 1)" "$(puts "$backend" --clients 64)")
        rates+=("$(puts "$backend" --clients 64 --value-bytes 16384 --keys 2000)")
        start_nodes "$backend"
        rates+=("$(pgbench --no-vacuum --client 16 --jobs 2 --time "$seconds" |
            sed -nE 's/^tps = ([0-9]+).*/\1/p')")
        stop_nodes
        row "$backend" "${rates[@]}"
    done
done
