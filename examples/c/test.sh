#!/bin/sh
# Runs the handlers on a real pod with the tools of tool.sh, and compares their effects with the expected ones.
set -eu
dir=$(mktemp -d)
chmod 755 "$dir"
: >effects.log
holdfast up --dir "$dir/stack" --config order.conf >"$dir/up.log" 2>&1 &
up=$!
trap 'kill $up 2>/dev/null && wait $up; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
until [ -f "$dir/stack/stack.json" ]; do
    kill -0 $up 2>/dev/null || { cat "$dir/up.log" "$dir"/stack/p1.log; exit 1; }
    sleep 0.1
done
export HOLDFAST_CONFIG="$dir/stack/holdfast.conf"

# start TASK TOOL_THAT_REFUSES WAIT_MS [TOOL_THAT_STALLS]
start() {
    order="{\"id\": \"$1\", \"refuse\": \"$2\", \"stall\": \"${4:-nothing}\"}"
    holdfast submit --task "$1" --handler order \
        --input "{\"order\": $order, \"wait_ms\": $3, \"items\": [$order]}" >/dev/null
}

effects() {
    grep -F "\"$1\"" effects.log | cut -d ' ' -f 1 | paste -s -d ' ' -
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
    echo "ok $1: $3"
}

start approved nothing 60000
start declined charge 60000
start unanswered nothing 100
start cancelled nothing 60000
start unlabelled label 60000
start interrupted nothing 60000 label
start unshipped ship 60000
for task in approved unlabelled interrupted unshipped; do
    reach $task "reserve charge"
    holdfast signal $task approved >/dev/null
done
reach cancelled "reserve charge"
holdfast cancel cancelled >/dev/null
reach interrupted "reserve charge label"
holdfast cancel interrupted >/dev/null

# No order is both shipped and refunded.
expect approved 0 "reserve charge label ship"
expect declined 1 "reserve release"
expect unanswered 1 "reserve charge refund release"
expect cancelled 1 "reserve charge refund release"
expect unlabelled 1 "reserve charge refund release"
expect interrupted 1 "reserve charge label refund release"
expect unshipped 1 "reserve charge label refund release"

# subscribe TASK TOOL_THAT_REFUSES FIRST_EFFECT WAITS_TO_SKIP
subscribe() {
    holdfast submit --task "$1" --handler subscription --input "{\"id\": \"$1\", \"refuse\": \"$2\"}" >/dev/null
    reach "$1" "$3"
    for _ in $(seq "$4"); do
        holdfast signal "$1" holdfast.skip >/dev/null
    done
}

subscribe renewed nothing charge 12
subscribe lapsed charge remind 1
expect renewed 0 "$(yes charge | head -n 12 | paste -s -d ' ' -)"
expect lapsed 1 "remind"
