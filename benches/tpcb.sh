#!/usr/bin/env bash
# Runs TPC-B at scale 10 with 16 clients on PostgreSQL and on Palisade, interleaved. Each has three
# replicas, of which two sync each commit, and rows of 100 bytes. One-shot commits use integers.
#
#     benches/tpcb.sh PROGRAM [RUNS] [SECONDS]
#
# Needs PostgreSQL's server and `pgbench`. Prints transactions a second, one line for each run.
set -euo pipefail

palisade=$(realpath "${1:?usage: benches/tpcb.sh PROGRAM [RUNS] [SECONDS]}")
runs=${2:-3}
seconds=${3:-60}
bin=$(pg_config --bindir)
dir=$(mktemp -d)
export PGHOST=127.0.0.1 PGPORT=${PGPORT:-15432} PGUSER=postgres PGDATABASE=postgres
cd "$dir"

# PostgreSQL refuses to run as root.
as_owner=()
if [ "$(id -u)" = 0 ]; then
    as_owner=(runuser -u postgres --)
    chown postgres .
fi
pg() { "${as_owner[@]}" "$bin/$1" "${@:2}"; }
start() { pg pg_ctl -s -D "$1" -l "$1.log" -o "-p $((PGPORT + $1))" start; }

stop_all() {
    local node
    for node in 0 1 2; do
        [ ! -e $node/postmaster.pid ] || pg pg_ctl -s -D $node -m fast stop
    done
}
trap 'stop_all; rm -rf "$dir"' EXIT

pg initdb --auth=trust --username=postgres -D 0 >/dev/null
cat >>0/postgresql.conf <<EOF
listen_addresses = '$PGHOST'
unix_socket_directories = ''
dynamic_shared_memory_type = mmap
shared_buffers = 512MB
max_wal_size = 4GB
EOF
start 0
pg pgbench --initialize --quiet --scale 10
for node in 1 2; do
    pg pg_basebackup --checkpoint=fast --write-recovery-conf -D $node
done
echo "synchronous_standby_names = 'ANY 1 (*)'" >>0/postgresql.conf
stop_all

# Its servers run only meanwhile, so that no vacuum slows the other runs.
postgres_rate() {
    local load=(pg pgbench --client 16 --jobs 2 --protocol prepared)
    start 0 && start 1 && start 2
    "${load[@]}" --time 3 >/dev/null 2>&1
    "${load[@]}" --no-vacuum --time "$seconds" | sed -nE 's/^tps = ([0-9]+).*/\1/p'
    stop_all
}

palisade_rate() {
    "$palisade" bench --keys 1000000 --value-bytes 100 --clients 16 --seconds "$seconds" \
        --quiet "$@" | sed -nE 's|.*: ([0-9]+) operations/s.*|\1|p'
}

row() { printf '%12s' "$@" && echo; }
row '' interactive '' one-shot ''
row PostgreSQL 'own ranges' '3 leaders' 'own ranges' '3 leaders'
for _ in $(seq "$runs"); do
    rates=("$(postgres_rate)")
    for workload in tpcb tpcb-one-shot; do
        rates+=("$(palisade_rate --workload $workload --auto-split)")
        rates+=("$(palisade_rate --workload $workload --ranges 3)")
    done
    row "${rates[@]}"
done
