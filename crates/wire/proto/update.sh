#!/bin/sh
# Extracts the .proto files in this folder from a release of etcd: ./update.sh v3.7.5 (needs Go).
# It drops comments and options, which would need a thousand lines of imports.
set -eu
cd "$(dirname "$0")"
release=$1
module() { go mod download -json "go.etcd.io/etcd/$1/v3@$release" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'; }
api=$(module api)
server=$(module server)/etcdserver/api

for source in "$api/mvccpb/kv.proto" "$api/authpb/auth.proto" "$api/etcdserverpb/rpc.proto" \
    "$server/v3lock/v3lockpb/v3lock.proto" "$server/v3election/v3electionpb/v3election.proto"; do
    awk -v release="$release" '
        BEGIN {
            print "// Copyright The etcd Authors. Licensed under the Apache License, Version 2.0 (see LICENSE)."
            print "// Shortened from etcd " release " by update.sh. Do not edit."
        }
        { sub(/ *\/\/.*/, ""); sub(/ *\[.*\]/, "") }
        /^(syntax|package) / { print }
        /^import .*\/(kv|auth|rpc).proto/ { sub(/".*\//, "\""); print }
        /^(service|message|enum) / {
            is_inside = 1
            is_service = $1 == "service"
            print "\n" $0
            next
        }
        !is_inside { next }
        /^}/ { print; is_inside = 0; next }
        is_service && $1 == "rpc" { sub(/ *\{.*/, ";"); print }
        !is_service && NF && $1 != "option" { print }
    ' "$source" > "$(basename "$source")"
done
cat "$api/LICENSE" > LICENSE
