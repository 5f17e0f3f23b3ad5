package holdfast

// This file ends the subprocesses of stuck code, which would outlive the exit of a connected worker.

import (
	"os"
	"os/exec"
	"strconv"
)

// endSubprocesses kills the descendants of a process once that has ended. Every SDK has this script.
const endSubprocesses = `
trap '' HUP INT TERM
children() { cat /proc/"$1"/task/*/children; }
end() {
    [ "$1" != $$ ] && kill -STOP "$1" || return
    for pid in $(children "$1"); do end "$pid"; done
    kill -KILL "$1"
}
while now=$(children "$1"); [ -n "$(head -c1 /proc/"$1"/cmdline)" ]; do
    before=$last last=$now
    sleep 0.02
done
for pid in $before $last; do end "$pid"; done
`

// endSubprocessesAtExit has no effect without a shell or /proc.
func endSubprocessesAtExit() {
	_ = exec.Command("/bin/sh", "-c", endSubprocesses, "holdfast", strconv.Itoa(os.Getpid())).Start()
}
