#include "broker/token_int.h"

#include <ctype.h>
#include <poll.h>
#include <string.h>
#include <sys/wait.h>

#include "base/child.h"
#include "base/clock.h"
#include "base/line_stream.h"
#include "base/memory.h"
#include "config/secret.h"

enum { TOKEN_MAX = 65536, COMMAND_SECONDS = 30, POLL_MS = 50 };

static char *parse(struct span text, const char *property, struct broker_error *ret_error)
{
    while (text.n > 0 && isspace((unsigned char)text.p[text.n - 1]))
        text.n--;
    bool valid = text.n > 0 && text.n <= TOKEN_MAX;
    for (size_t i = 0; valid && i < text.n; i++) // the characters that RFC 6750 allows
        valid = isalnum((unsigned char)text.p[i]) || (text.p[i] && strchr("-._~+/=", text.p[i]));
    if (valid)
        return memory_copy_bytes(text.p, text.n);
    broker_fail(ret_error, BROKER_REFUSED,
                "%s: expected only the token, on one line of at most 64 KiB", property);
    return NULL;
}

char *broker_token_from_file(const char *path, struct broker_error *ret_error)
{
    char *text CLEANUP(memory_drop) = config_secret_read(path);
    if (text)
        return parse(span_of(text), "kafka.oauth.token.location", ret_error);
    broker_fail(ret_error, BROKER_REFUSED, "kafka.oauth.token.location: %s is unreadable or empty",
                path);
    return NULL;
}

char *broker_token_from_command(const char *command, const atomic_bool *stop,
                                struct broker_error *ret_error)
{
    static const char property[] = "kafka.oauth.token.command";
    struct child child = CHILD_NONE;
    if (!child_spawn((const char *[]){"/bin/sh", "-c", command, NULL}, &child)) {
        broker_fail(ret_error, BROKER_REFUSED, "%s: cannot start /bin/sh", property);
        return NULL;
    }
    child_close_in(&child);
    struct line_stream output CLEANUP(line_stream_free) = {0};
    int64_t deadline = clock_deadline_us(COMMAND_SECONDS * CLOCK_SECOND);
    bool reading = true, exited = false, too_long = false;
    int status = 0;
    while (!exited && !too_long && !atomic_load(stop) && clock_mono_us() < deadline) {
        if (reading) {
            (void)poll(&(struct pollfd){.fd = child.out, .events = POLLIN}, 1, POLL_MS);
            reading = line_stream_read(&output, child.out, TOKEN_MAX);
            too_long = line_stream_pending(&output).n > TOKEN_MAX;
        } else {
            exited = child_reap(&child, POLL_MS * CLOCK_MS, &status);
        }
    }
    if (exited && status == 0)
        return parse(line_stream_pending(&output), property, ret_error);
    if (exited)
        broker_fail(ret_error, BROKER_REFUSED, "%s failed with status %d", property,
                    WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
    else if (too_long)
        broker_fail(ret_error, BROKER_REFUSED, "%s printed more than 64 KiB", property);
    else
        broker_fail(ret_error, BROKER_REFUSED, "%s did not finish within %d s", property,
                    COMMAND_SECONDS);
    if (!exited)
        child_end(&child, 0);
    return NULL;
}
