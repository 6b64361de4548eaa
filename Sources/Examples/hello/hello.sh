#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# hello.sh DIRECTORY: needs btrpc with a profile, and jq. In JSON, bytes are base64.
set -euo pipefail
export directory=$1 path=${1%/}/hello.txt
# call METHOD REQUEST: jq builds the request, so that it quotes the paths.
call() { btrpc rpc "$1" "$(jq --null-input "$2")"; }

exec {reports}< <(exec btrpc rpc FilesystemService/Watch "$(jq --null-input '{path: env.directory}')")
trap "kill $!" EXIT
read -r -u "$reports" # After the first report, the watch misses no change.

call Write '{header: {path: env.path}, data: "hello" | @base64}' > /dev/null
call Read '{path: env.path}' | jq -rs '"read: " + (map(.data // "" | @base64d) | add)'
call List '{path: env.directory}' | jq -r '"listed: " + ([.entries[].name] | sort | join(" "))'
head -n 1 <&"$reports" | jq -r '"changed: " + .events[0].path'

call Call '{scope: env.directory, service: "shout", payload: {data: "hello" | @base64}}' |
  jq -r '"answer: " + (.payload.data | @base64d)'
