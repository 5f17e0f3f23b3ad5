#!/bin/sh
# tool.sh EFFECTS WHAT: a tool of order.c. Its request is the task's ID.
task=$(tr -d '"')
[ ! -e "$1.$task.$2" ] || exit 65
echo "$task $2" >>"$1"
echo "\"$2\""
