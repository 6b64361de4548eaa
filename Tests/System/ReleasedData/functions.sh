# Sourced by the scripts in this folder. Enters a temporary directory, and ends the script's jobs when it exits.
set -Eeuo pipefail
shopt -s inherit_errexit nullglob

# The version in the first line of a store's header, as the programs under test write it.
store_version=6

unset "${!XDG_@}"
export LC_ALL=C.UTF-8 TZ=UTC
umask 022
scratch=$(mktemp --directory)
export HOME=$scratch/home
cd "$scratch"
mkdir home
# Other tests use other loopback addresses, so all ports of this one are free.
host=127.$((SRANDOM % 254 + 1)).$((SRANDOM % 254 + 1)).$((SRANDOM % 254 + 1))
declare -A pids

clean_up() {
  local status=$? job log
  trap - ERR
  set +e
  for log in *.log; do
    [ "$status" = 0 ] || printf '%s ends with:\n%s\n' "$log" "$(tail --lines 4 "$log" | cut --characters -240)"
  done
  [ ! -e mount.out ] || fusermount3 -uz mounted
  for job in $(jobs -p); do
    kill -KILL $(< "/proc/$job/task/$job/children") "$job"
    wait "$job"
  done
  cd /
  rm -rf --one-file-system "$scratch"
} 2> /dev/null
trap clean_up EXIT
trap 'echo "${BASH_SOURCE[0]##*/}:$LINENO: failed: $BASH_COMMAND (called from lines ${BASH_LINENO[*]})" >&2' ERR

fail() {
  echo "$1" >&2
  return 1
}

# eventually COMMAND...: repeats a command until it succeeds. The time limit is only for hangs.
eventually() {
  local end=$((SECONDS + 240))
  until "$@" &> attempt; do
    [ "$SECONDS" -lt "$end" ] || fail "Never succeeded: $*"$'\n'"$(< attempt)"
    sleep 0.1
  done
}

# prints TEXT COMMAND...: expects a command to succeed with exactly this output.
prints() {
  local output
  output=$("${@:2}") || return
  [ "$output" = "$1" ] || fail "Expected '$1', but got '$output' from: ${*:2}"
}

# fails_with PATTERN COMMAND...: expects a command to fail with an error that matches an extended regular expression.
fails_with() {
  local errors
  if errors=$("${@:2}" 2>&1 > /dev/null); then
    fail "Should have failed: ${*:2}"
  else
    grep --quiet --ignore-case --extended-regexp -- "$1" <<< "$errors" || fail "Expected '$1', but got: $errors"
  fi
}

denied() { fails_with 'permission denied' "$@"; }

# launch PROGRAMS NODE [OPTION...]: runs the node in the directory NODE, without waiting for it.
launch() {
  : > "$2.out"
  "$1/btnode" run --dir "$2" "${@:3}" > "$2.out" 2>> "$2.log" &
  pids[$2]=$!
}

is_ready_or_gone() { grep --quiet '^ready ' "$1.out" || ! kill -0 "${pids[$1]}"; }

await_ready() {
  eventually is_ready_or_gone "$1"
  grep --quiet '^ready ' "$1.out" || fail "$1 does not start."
}

# start PROGRAMS NODE [OPTION...]: runs a node, and waits until it serves.
start() {
  launch "$@"
  await_ready "$2"
}

# stop NAME: sends SIGTERM, and expects the status 0.
stop() {
  kill "${pids[$1]}"
  wait "${pids[$1]}"
}

crash() {
  kill -KILL "${pids[$1]}"
  wait "${pids[$1]}" 2> /dev/null || [ $? = 137 ]
}

# await_present_format NODE: waits until a node has recorded the present version in its store's header.
await_present_format() { eventually prints "blocktree-store $store_version" head --lines 1 "$1"/generation-*/store; }

# Fails if a node has logged an internal fault.
expect_no_faults() { sed --quiet '/fault in a call/p' ./*.log | diff /dev/null - >&2; }
