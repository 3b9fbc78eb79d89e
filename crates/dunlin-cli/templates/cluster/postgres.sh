#!/bin/sh
# Runs the three nodes' database on port 7432, and creates it in data/postgres at the first start. Like the nodes'
# cluster ports, it admits any local program, so use it only for development. Arguments are passed on to `postgres`.
set -eu

# Debian and Ubuntu don't put the server on the PATH.
for folder in /usr/lib/postgresql/*/bin; do
  PATH="$folder:$PATH"
done
if ! command -v initdb >/dev/null; then
  echo "cannot find PostgreSQL: install version 14 or later, or change store.postgres_url in cluster/node-*.toml" >&2
  exit 1
fi
if [ "$(id -u)" = 0 ]; then
  echo "PostgreSQL doesn't run as root: use another user, or change store.postgres_url in cluster/node-*.toml" >&2
  exit 1
fi

if [ ! -d data/postgres ]; then
  # An interrupted first start must not leave half a database.
  rm -rf data/postgres.new
  initdb --pgdata=data/postgres.new --encoding=UTF8 --no-locale --auth=reject --no-instructions
  printf 'CREATE ROLE dunlin LOGIN\nCREATE DATABASE dunlin OWNER dunlin\n' |
    postgres --single -D data/postgres.new -c exit_on_error=on postgres >/dev/null
  echo "host dunlin dunlin 127.0.0.0/8 trust" >data/postgres.new/pg_hba.conf
  mv data/postgres.new data/postgres
fi

exec postgres -D data/postgres -h 127.0.0.1 -p 7432 -k "" "$@"
