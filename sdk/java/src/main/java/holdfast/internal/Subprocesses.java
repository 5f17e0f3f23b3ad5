package holdfast.internal;

import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;

/** Ends the subprocesses of stuck code, which would outlive the exit of a connected worker. */
final class Subprocesses {
    /** Kills the descendants of a process once that has ended. Every SDK has this script. */
    private static final String END_SUBPROCESSES = """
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
        """;

    private Subprocesses() {}

    /** Has no effect without a shell or /proc. */
    static void endAtExit() {
        String pid = Long.toString(ProcessHandle.current().pid());
        try {
            new ProcessBuilder("/bin/sh", "-c", END_SUBPROCESSES, "holdfast", pid)
                    .redirectError(Redirect.DISCARD)
                    .start();
        } catch (IOException noShell) {
            // Such an image is a container, whose processes end together.
        }
    }
}
