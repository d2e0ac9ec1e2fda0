#!/usr/bin/env bash
# Starts kube-apiserver on the endpoints of `ticketcd exec`, and creates, watches and deletes objects until it is sent SIGTERM.
# It needs kube-apiserver (conda-forge has it in kubernetes-server), curl and openssl. The API server listens on 127.0.0.1:PORT, or on the
# port of its instance.
set -euo pipefail

port=${TICKETCD_PORT:-${PORT:-16443}}
work=$(mktemp -d)
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >"$work/tokens"
openssl genrsa -out "$work/key" 2048 2>/dev/null

kube-apiserver --etcd-servers="$ETCDCTL_ENDPOINTS" --etcd-compaction-interval=4s \
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --secure-port="$port" \
    --cert-dir="$work" --token-auth-file="$work/tokens" --service-cluster-ip-range=10.0.0.0/24 \
    --service-account-issuer=example --service-account-key-file="$work/key" --service-account-signing-key-file="$work/key" \
    >"$work/log" 2>&1 &
server=$!
trap 'kill "$server" 2>/dev/null; wait; rm -rf "$work"' EXIT
running=true
trap 'running=false' TERM

# api PATH [CURL ARGUMENTS]
api() {
    curl --silent --fail --no-buffer --noproxy '*' --max-time 10 --cacert "$work/apiserver.crt" \
        --header "Authorization: Bearer $token" --header "Content-Type: application/json" "https://127.0.0.1:$port$1" "${@:2}"
}

# One object from its creation to its deletion, which a watch must show. Any step may fail while there is no leader.
round() {
    local objects=/api/v1/namespaces/default/configmaps name=object-$port-$1 version
    version=$(api $objects --data "{\"metadata\": {\"name\": \"$name\"}}" | sed -n 's/.*"resourceVersion": *"\([0-9]*\)".*/\1/p') || return
    # An event is attached to a lease.
    api /api/v1/namespaces/default/events --output /dev/null \
        --data "{\"metadata\": {\"name\": \"$name\"}, \"involvedObject\": {\"namespace\": \"default\"}}" || return
    api "$objects/$name" --request DELETE --output /dev/null || return
    grep -q DELETED <(api "$objects?watch=1&resourceVersion=$version&fieldSelector=metadata.name=$name&timeoutSeconds=1")
}

rounds=0 watched=0 ready=false
while $running; do
    if ! kill -0 "$server" 2>/dev/null; then
        tail -n 20 "$work/log" >&2
        exit 1
    elif $ready; then
        rounds=$((rounds + 1))
        if round "$rounds"; then watched=$((watched + 1)); fi
    elif api /readyz --output /dev/null; then
        ready=true
    fi
    sleep 0.1
done
echo "$watched of $rounds objects were created, deleted, and seen deleted by a watch"
[ "$watched" -gt 0 ]
