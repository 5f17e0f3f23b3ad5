#include "outbox/adapters/tool_stderr_int.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include "base/line_stream.h"
#include "base/lock.h"
#include "base/log.h"
#include "schemas/protect/seal_log.h"

enum { LINE_BYTES = 4096, UNFINISHED_MS = 500 };

static int ends[2] = {-1, -1};

static void log_line(struct span line)
{
    struct text sealed CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t at = 0; at < line.n; at += LINE_BYTES) {
        struct span piece = {line.p + at, line.n - at < LINE_BYTES ? line.n - at : LINE_BYTES};
        log_event(LOG_INFO, "tool.stderr", LOG_SPAN("text", seal_log_line(piece, &sealed)));
    }
}

static void *forward(UNUSED void *opaque)
{
    struct line_stream stream = {0};
    do {
        struct span line;
        while (line_stream_next(&stream, &line))
            log_line(line);
        struct pollfd readable = {.fd = ends[0], .events = POLLIN};
        line = line_stream_pending(&stream);
        if (line.n >= LINE_BYTES || poll(&readable, 1, line.n > 0 ? UNFINISHED_MS : -1) == 0) {
            log_line(line);
            line_stream_discard(&stream);
        }
    } while (line_stream_read(&stream, ends[0], LINE_BYTES));
    line_stream_free(&stream);
    return NULL;
}

static void start(void)
{
    pthread_t thread;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return;
    if (fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 &&
        thread_start(&thread, "tool-stderr", forward, NULL)) {
        pthread_detach(thread);
        return;
    }
    close(ends[0]);
    close(ends[1]);
    ends[0] = ends[1] = -1;
}

bool tool_spawn(const char *const argv[], const char *const environment[],
                struct supervised *process)
{
    static pthread_mutex_t starting = PTHREAD_MUTEX_INITIALIZER;
    if (!seal_log_is_on())
        return supervised_start(process, argv, environment, STDERR_FILENO);
    pthread_mutex_lock(&starting);
    if (ends[1] < 0)
        start();
    int fd = ends[1];
    pthread_mutex_unlock(&starting);
    return fd >= 0 && supervised_start(process, argv, environment, fd);
}
