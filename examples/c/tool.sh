#!/bin/sh
# Stands in for the tool or child $1. It appends "TOOL REQUEST" to effects.log, unless the request says "refuse": "TOOL".
# With "stall": "TOOL", it then takes a minute.
set -eu
request=$(cat)
case $request in *"\"refuse\":\"$1\""* | *"\"refuse\": \"$1\""*) exit 65 ;; esac
printf '%s %s\n' "$1" "$request" >>effects.log
case $request in *"\"stall\":\"$1\""* | *"\"stall\": \"$1\""*) sleep 60 ;; esac
echo '{}'
