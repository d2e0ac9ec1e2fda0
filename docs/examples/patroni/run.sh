#!/usr/bin/env bash
# One node of a Patroni cluster. The faults wait until its leader has published a status:
#   ticketcd exec --instances 3 --set program.begins_with_key=/service/example/status -- docs/examples/patroni/run.sh
# It needs patroni (PyPI: patroni[etcd3] and psycopg2-binary) and PostgreSQL's programs on the PATH, and a user other than root.
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cat >"$work/patroni.yml" <<YAML
scope: example
name: node$TICKETCD_INSTANCE
etcd3: { hosts: "${ETCDCTL_ENDPOINTS//http:\/\//}" }
restapi: { listen: "127.0.0.1:$TICKETCD_PORT", connect_address: "127.0.0.1:$TICKETCD_PORT" }
bootstrap:
  dcs: { ttl: 20, loop_wait: 2, retry_timeout: 3 }
  initdb: [no-sync]
postgresql:
  listen: 127.0.0.1:$TICKETCD_PORT2
  connect_address: 127.0.0.1:$TICKETCD_PORT2
  data_dir: $work/data
  pgpass: $work/pgpass
  parameters: { unix_socket_directories: $work }
  pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
  authentication: { superuser: { username: postgres }, replication: { username: replicator, password: example } }
YAML

patroni "$work/patroni.yml" &
trap 'kill $!' TERM
wait $! || wait $!
