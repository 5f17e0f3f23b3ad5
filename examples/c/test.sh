#!/bin/sh
# Runs the handlers on a real pod with the tools of fake_tools.c, and compares their effects with the expected ones.
set -eu
dir=$(mktemp -d)
chmod 755 "$dir"
: >effects.log
holdfast up --dir "$dir/stack" --config test.conf >"$dir/up.log" 2>&1 &
up=$!
trap 'kill $up 2>/dev/null && wait $up; rm -rf "$dir" refuse-*' EXIT
trap 'exit 1' INT TERM
until [ -f "$dir/stack/stack.json" ]; do
    kill -0 $up 2>/dev/null || { cat "$dir/up.log" "$dir"/stack/p1.log; exit 1; }
    sleep 0.1
done
export HOLDFAST_CONFIG="$dir/stack/holdfast.conf"

# start TASK HANDLER TOOL_THAT_REFUSES [WAIT_MS]
start() {
    : >"refuse-$3-$1"
    holdfast submit --task "$1" --handler "$2" --input "{\"host\": \"$1\", \"wait_ms\": ${4:-60000}}" >/dev/null
}

effects() {
    sed -n "s/ $1\$//p" effects.log | paste -s -d ' ' -
}

# reach TASK EFFECTS: waits up to a minute for exactly these effects, in this order.
reach() {
    tries=600
    until [ "$(effects "$1")" = "$2" ]; do
        [ $((tries -= 1)) -gt 0 ] || { echo "FAILED $1: expected \"$2\", got \"$(effects "$1")\""; holdfast show "$1"; exit 1; }
        sleep 0.1
    done
}

# expect TASK STATUS EFFECTS, where STATUS is that of holdfast wait: 0 for a success, otherwise 1.
expect() {
    holdfast wait "$1" --timeout 60 >/dev/null 2>&1 && status=0 || status=$?
    [ "$status" = "$2" ] || { echo "FAILED $1: holdfast wait exited with $status"; holdfast show "$1"; exit 1; }
    reach "$1" "$3"
    echo "ok $1: ${3:-no effects}"
}

start booted provision nothing
start full provision allocate
start unnamed provision add_name
start silent provision nothing 100
start cancelled provision nothing
start inactive provision activate
for task in booted inactive; do
    reach $task "allocate add_name"
    holdfast signal $task booted >/dev/null
done
reach cancelled "allocate add_name"
holdfast cancel cancelled >/dev/null

# Only a host that is in service keeps its address.
expect booted 0 "allocate add_name activate"
expect full 1 ""
expect unnamed 1 "allocate release"
expect silent 1 "allocate add_name remove_name release"
expect cancelled 1 "allocate add_name remove_name release"
expect inactive 1 "allocate add_name remove_name release"

# subscribe TASK TOOL_THAT_REFUSES FIRST_EFFECT WAITS_TO_SKIP
subscribe() {
    start "$1" subscription "$2"
    reach "$1" "$3"
    for _ in $(seq "$4"); do
        holdfast signal "$1" holdfast.skip >/dev/null
    done
}

subscribe renewed nothing charge 12
subscribe lapsed charge remind 1
expect renewed 0 "$(yes charge | head -n 12 | paste -s -d ' ' -)"
expect lapsed 1 "remind"
