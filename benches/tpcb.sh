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
source "$(dirname "$0")/postgres.sh"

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
