#include "cli/dev/ports.h"

#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/lock.h"
#include "base/memory.h"

struct forwarder {
    int listener;
    uint16_t to;
    pthread_t thread;
    struct pollfd *fds; /* the listener, then pairs of connected sockets */
    size_t n;
};

static int open_socket(uint16_t port, bool listening)
{
    const struct sockaddr_in loopback = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const struct sockaddr *address = (const struct sockaddr *)&loopback;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){.tv_sec = 1},
                     sizeof(struct timeval));
    if (listening ? bind(fd, address, sizeof(loopback)) == 0 && listen(fd, SOMAXCONN) == 0
                  : connect(fd, address, sizeof(loopback)) == 0)
        return fd;
    close(fd);
    return -1;
}

uint16_t ports_choose(const struct stack *stack, const char *name)
{
    struct text path CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&path, "%s/%s.port", stack->dir, name);
    uint16_t port = 0;
    FILE *file = fopen(path.p, "re");
    if (file != NULL) {
        char digits[8];
        if (fgets(digits, sizeof(digits), file) != NULL)
            port = (uint16_t)strtoul(digits, NULL, 10);
        (void)fclose(file);
    }
    int probe = port != 0 ? open_socket(port, true) : -1;
    if (probe >= 0) {
        close(probe);
        return port;
    }
    if (port != 0)
        printf("port %u is in use; %s gets another\n", port, name);
    port = process_free_port();
    file = fopen(path.p, "we");
    if (file != NULL) {
        (void)fprintf(file, "%u\n", port);
        (void)fclose(file);
    }
    return port;
}

static void add_socket(struct forwarder *f, int fd)
{
    f->fds = memory_resize(f->fds, f->n + 1, sizeof(*f->fds));
    f->fds[f->n++] = (struct pollfd){.fd = fd, .events = POLLIN};
}

static void accept_client(struct forwarder *f)
{
    int client = accept4(f->listener, NULL, NULL, SOCK_CLOEXEC);
    if (client < 0)
        return;
    int server = open_socket(f->to, false);
    if (server < 0) {
        close(client);
        return;
    }
    add_socket(f, client);
    add_socket(f, server);
}

static bool copy(const struct pollfd *from, const struct pollfd *to)
{
    char buffer[16384];
    if (from->revents == 0)
        return true;
    ssize_t n = read(from->fd, buffer, sizeof(buffer));
    return n > 0 && send(to->fd, buffer, (size_t)n, MSG_NOSIGNAL) == n;
}

static void *forward(void *argument)
{
    struct forwarder *f = argument;
    while ((f->fds[0].revents & POLLHUP) == 0) {
        if (poll(f->fds, f->n, -1) < 0)
            continue;
        for (size_t end = f->n; end > 2; end -= 2) {
            struct pollfd *pair = &f->fds[end - 2];
            if (copy(&pair[0], &pair[1]) && copy(&pair[1], &pair[0]))
                continue;
            close(pair[0].fd);
            close(pair[1].fd);
            pair[1] = f->fds[--f->n];
            pair[0] = f->fds[--f->n];
        }
        if (f->fds[0].revents == POLLIN)
            accept_client(f);
    }
    return NULL;
}

struct forwarder *forwarder_start(uint16_t from, uint16_t to)
{
    int listener = open_socket(from, true);
    if (listener < 0)
        return NULL;
    struct forwarder *f = memory_new(1, sizeof(*f));
    f->listener = listener;
    f->to = to;
    add_socket(f, listener);
    CHECK(thread_start(&f->thread, "forwarder", forward, f));
    return f;
}

void forwarder_stop(struct forwarder *f)
{
    if (f == NULL)
        return;
    shutdown(f->listener, SHUT_RDWR);
    thread_join(f->thread);
    for (size_t i = 0; i < f->n; i++)
        close(f->fds[i].fd);
    free(f->fds);
    free(f);
}
