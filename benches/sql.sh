#!/usr/bin/env bash
# Measures the SQL of applications on PostgreSQL and on a new `palisade dev`, interleaved. Each has
# three replicas, of which two sync each commit.
#
#     benches/sql.sh PROGRAM tpcc|queries|restore [RUNS]
#
# Needs PostgreSQL's server, and for `queries` SQLAlchemy with psycopg.
set -euo pipefail

palisade=$(realpath "${1:?usage: benches/sql.sh PROGRAM tpcc|queries|restore [RUNS]}")
here=$(dirname "$(realpath "$0")")
source "$here/postgres.sh"

# Prints the tpmC of two warehouses.
tpcc() {
    "$palisade" bench sql --server "postgres://$PGUSER@$PGHOST:$PGPORT/measured" --warehouses 2 \
        --warm-up 15s --seconds 15 --quiet "$@" | grep -E 'tpmC|errors,|check:' | xargs
}

queries() { python3 "$here/sql_queries.py"; }

# Moves five million rows from PostgreSQL into Palisade, and prints a checksum of each copy.
restore() {
    if [[ $PGPORT != $((dev_port + 900)) ]]; then
        pg psql -qc 'CREATE TABLE kinds AS SELECT generate_series(0, 999) id;
            CREATE TABLE t AS SELECT i id, i % 1000 kind, md5(i::text) FROM generate_series(1, 5e6::int) i;
            ALTER TABLE kinds ADD PRIMARY KEY (id);
            ALTER TABLE t ADD PRIMARY KEY (id), ADD FOREIGN KEY (kind) REFERENCES kinds;
            CREATE INDEX ON t (kind)'
        pg pg_dump -Fc -Z0 -f dump
    else
        time PGOPTIONS='-c palisade.copy_batch_rows=1000' pg pg_restore -e -d measured dump
    fi
    pg psql -Atc 'TABLE t' -c 'SELECT * FROM t WHERE kind = 7' -c 'SELECT * FROM t WHERE id > 4990000' |
        LC_ALL=C sort | md5sum
}

in_new_database() {
    pg psql -qc 'DROP DATABASE IF EXISTS measured' -c 'CREATE DATABASE measured' 2>/dev/null
    echo -n "$1: " && PGDATABASE=measured "${@:2}"
}

for _ in $(seq "${3:-3}"); do
    start 0 && start 1 && start 2
    in_new_database PostgreSQL "$2"
    stop_all
    rm -rf palisade && on_palisade in_new_database Palisade "$2"
    [[ $2 == tpcc ]] || continue
    rm -rf palisade && on_palisade in_new_database 'without advisory locks' tpcc --no-advisory-locks
done
