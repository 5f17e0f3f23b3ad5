#!/bin/sh
# The tool `send`. It names a file after the idempotency key, so a resend creates no second one.
set -eu
mkdir -p sent
part=$(mktemp sent/.XXXXXX)
cat >"$part"
mv "$part" "sent/$(printf %s "$HOLDFAST_KEY" | tr / _)"
echo '{}'
