#!/bin/sh
# Stands in for the tool $1. It appends "TOOL REQUEST" to effects.log, unless the request says "refuse": "TOOL".
set -eu
request=$(cat)
case $request in *"\"refuse\":\"$1\""* | *"\"refuse\": \"$1\""*) exit 65 ;; esac
printf '%s %s\n' "$1" "$request" >>effects.log
echo '{}'
