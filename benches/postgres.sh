# shellcheck shell=bash
# Enters a temporary directory with a stopped PostgreSQL: a primary and two synchronous standbys,
# with the tables of pgbench at scale 10. The scripts beside this file source it.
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
trap 'stop_all; jobs -p | xargs -r kill; wait; rm -rf "$dir"' EXIT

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

row() { printf '%12s' "$@" && echo; }

dev_port=$((PGPORT + 100))

# Runs a command while only the servers of the program $palisade run.
on_palisade() {
    : >dev.log
    "$palisade" dev --data-dir palisade --port $dev_port >>dev.log &
    until grep -q psql dev.log; do kill -0 $! && sleep 0.2 || exit; done
    PGPORT=$((dev_port + 900)) "$@"
    kill $! && wait
}
