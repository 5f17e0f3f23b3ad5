#include "base/service.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

/* Handlers inherit the limit, and some programs loop over every possible descriptor. */
enum { FILE_LIMIT = 65536 };

void service_raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= FILE_LIMIT)
        return;
    limit.rlim_cur = limit.rlim_max < FILE_LIMIT ? limit.rlim_max : FILE_LIMIT;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
}

static _Noreturn void supervise(pid_t child, const sigset_t *signals)
{
    for (;;) {
        int number = sigwaitinfo(signals, NULL);
        if (number > 0 && number != SIGCHLD)
            (void)kill(child, number);
        int status = 0;
        for (pid_t ended = 0; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
            if (ended == child)
                _exit(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
    }
}

void service_fork_init(void)
{
    if (getpid() != 1)
        return;
    sigset_t signals;
    sigset_t before;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    sigaddset(&signals, SIGQUIT);
    pthread_sigmask(SIG_BLOCK, &signals, &before);
    pid_t child = fork();
    if (child > 0)
        supervise(child, &signals);
    /* In a shared group Ctrl-C would arrive twice, and a second signal skips the graceful stop. */
    (void)setpgid(0, 0);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}
