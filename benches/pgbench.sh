#!/usr/bin/env bash
# Runs pgbench at scale 10 on PostgreSQL and on `palisade dev`, interleaved. Each has three replicas,
# of which two sync each commit. Then looks up rows in two tables, of which one is ten times larger.
#
#     benches/pgbench.sh PROGRAM [RUNS] [SECONDS] [simple|extended|prepared]
#
# Needs PostgreSQL's server and `pgbench`. Prints transactions a second, one line for each run.
set -euo pipefail

palisade=$(realpath "${1:?usage: benches/pgbench.sh PROGRAM [RUNS] [SECONDS] [PROTOCOL]}")
runs=${2:-3}
seconds=${3:-15}
protocol=${4:-simple}
source "$(dirname "$0")/postgres.sh"

rate() {
    local load=(pg pgbench --no-vacuum --jobs 2 --protocol "$protocol" "$@")
    "${load[@]}" --time 1 >/dev/null
    "${load[@]}" --time "$seconds" | sed -nE 's/^tps = ([0-9]+).*/\1/p'
}

warm_up() { pg pgbench --no-vacuum --jobs 2 --client 16 --time "$1" >/dev/null; }

builtin_scripts() {
    local rates=() script clients
    warm_up 20
    for script in tpcb-like select-only; do
        for clients in 1 16 64; do rates+=("$(rate --builtin $script --client $clients)"); done
    done
    row "$1" "${rates[@]}"
}

lookups() {
    local rates rows column sizes=(50000 500000)
    for rows in "${sizes[@]}"; do
        pg psql -qc "CREATE TABLE t$rows (id int PRIMARY KEY, other int, filler char(84));
            CREATE INDEX ON t$rows (other);
            INSERT INTO t$rows SELECT i, i * 7919::int8 % $rows + 1, '' FROM generate_series(1, $rows) i"
    done
    row 'by key' '' 'by index' '' && row "${sizes[@]}" "${sizes[@]}"
    for _ in $(seq "$runs"); do
        rates=()
        for column in id other; do
            for rows in "${sizes[@]}"; do
                printf '%s\n' "\set n random(1, $rows)" "SELECT * FROM t$rows WHERE $column = :n" >script
                rates+=("$(rate --file script --client 16)")
            done
        done
        row "${rates[@]}"
    done
}

on_palisade pg pgbench --initialize --quiet --scale 10
row '' default '' '' select-only && row clients 1 16 64 1 16 64
for _ in $(seq "$runs"); do
    start 0 && start 1 && start 2
    builtin_scripts PostgreSQL
    stop_all
    on_palisade builtin_scripts Palisade
done
on_palisade lookups
