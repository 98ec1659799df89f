#!/usr/bin/env bash
# Measures the SQL of applications on PostgreSQL and on a new `palisade dev`, interleaved. Each has
# three replicas, of which two sync each commit.
#
#     benches/sql.sh PROGRAM tpcc|oltp|tpch|scans|queries|restore [RUNS]
#
# `SCALE` is that of TPC-H. Needs PostgreSQL's server, for `oltp` sysbench, and for `queries`
# SQLAlchemy with psycopg.
set -euo pipefail

palisade=$(realpath "${1:?usage: benches/sql.sh PROGRAM tpcc|oltp|tpch|scans|queries|restore [RUNS]}")
here=$(dirname "$(realpath "$0")")
source "$here/postgres.sh"

# Prints the tpmC of two warehouses.
tpcc() {
    "$palisade" bench sql --server "postgres://$PGUSER@$PGHOST:$PGPORT/measured" --warehouses 2 \
        --warm-up 15s --seconds 15 --quiet "$@" | grep -E 'tpmC|errors,|check:' | xargs
}

# Prints the transactions of sysbench's `oltp_read_write` with 16 clients, and those that it repeats.
oltp() {
    local load=(sysbench oltp_read_write --db-driver=pgsql --pgsql-host="$PGHOST"
        --pgsql-port="$PGPORT" --pgsql-user="$PGUSER" --pgsql-db=measured --table-size=100000)
    "${load[@]}" prepare >/dev/null
    "${load[@]}" --threads=16 --time=15 run >/dev/null
    "${load[@]}" --threads=16 --time=15 run | grep -E 'transactions:|ignored errors:' | xargs
}

# Prints the least milliseconds of each query of TPC-H, and their geometric mean.
tpch() {
    echo && "$palisade" bench sql --server "postgres://$PGUSER@$PGHOST:$PGPORT/measured" \
        --workload tpch --scale "${SCALE:-0.05}" --quiet
}

# Prints the mean milliseconds of queries over 500,000 rows. Then it prints the p99 of another
# client's lookups in microseconds, alone and beside those queries.
scans() (
    local first query
    pg psql -qc "CREATE TABLE t (id int PRIMARY KEY, kind int, amount numeric(12, 2),
            at timestamptz, note text);
        CREATE TABLE u (id int PRIMARY KEY, name text);
        INSERT INTO u SELECT i, md5(i::text) FROM generate_series(0, 49999) i"
    for first in {0..450000..50000}; do
        pg psql -qc "INSERT INTO t SELECT i, i * 7 % 50000, i % 9973 * 0.07,
            '2020-01-01'::timestamptz + i * interval '1 minute', md5(i::text)
            FROM generate_series($first, $first + 49999) i"
    done
    pg psql -qc 'VACUUM ANALYZE' && sleep 30
    echo 'SELECT count(*) FROM t' >count
    echo 'SELECT sum(amount) FROM t WHERE kind < 5000' >filter
    echo 'SELECT kind % 100, count(*), sum(amount) FROM t GROUP BY 1' >grouping
    echo 'SELECT count(*), max(u.name) FROM t JOIN u ON u.id = t.kind' >join
    echo 'SELECT * FROM t ORDER BY note OFFSET 500000' >sort
    for query in count filter grouping join sort; do
        pg pgbench -n -t 2 -f $query >/dev/null
        pg pgbench -n -t 10 -f $query | awk "/latency average/ { printf \"$query %.0f; \", \$4 }"
    done
    echo -n "p99 alone $(lookups); "
    pg pgbench -n -T 12 -f count -f filter -f grouping -f join -f sort >/dev/null &
    echo "beside them $(lookups)" && wait
)

lookups() {
    printf '%s\n' '\set id random(0, 49999)' 'SELECT name FROM u WHERE id = :id' >lookup
    pg pgbench -n -T 10 -M prepared -f lookup --log --log-prefix times >/dev/null
    sort -nk3 times.* | awk '{ all[NR] = $3 } END { print all[int(NR * 0.99)] }'
    rm times.*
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
