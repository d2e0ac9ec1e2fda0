#!/bin/sh
# A client for restore-watch.toml. It writes a counter, and watches the counter as a cache would.
etcdctl watch /counter &
count=0
while :; do
    count=$((count + 1))
    etcdctl put /counter "$count" >/dev/null
    sleep 0.1
done
