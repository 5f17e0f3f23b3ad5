/* tool_server DELAY_MS [BYTES]: the HTTP tool of the benchmarks. Answers every POST with a JSON object, DELAY_MS after it
 * was read whole; keeps connections. Prints {"port"} when it listens and ends with standard input; then its last line is
 * {"requests","most_at_once"}. One thread: what is measured is the client. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS = 65536, REQUEST_BYTES = 8192, EVENTS = 512 };

struct connection {
    char request[REQUEST_BYTES];
    size_t n;
    bool open;
};

static struct {
    struct connection *by_fd[CONNECTIONS];
    struct waiting { /* answers in the order in which they are due: the delay is the same for all */
        int fd;
        int64_t due_us;
    } *waiting;
    size_t first, count;
    int64_t delay_us;
    long requests, most;
    int epoll;
    char *answer;
    size_t answer_n;
} server;

static int64_t now_us(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

static void drop(int fd)
{
    server.by_fd[fd]->open = false;
    close(fd);
}

static void accept_all(int listener)
{
    int fd;
    while ((fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) >= 0) {
        int on = 1;
        if (fd >= CONNECTIONS) {
            close(fd);
            continue;
        }
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
        if (server.by_fd[fd] == NULL)
            server.by_fd[fd] = malloc(sizeof(struct connection));
        server.by_fd[fd]->n = 0;
        server.by_fd[fd]->open = true;
        struct epoll_event e = {.events = EPOLLIN, .data.fd = fd};
        epoll_ctl(server.epoll, EPOLL_CTL_ADD, fd, &e);
    }
}

/* The length of the first whole request in the buffer; 0: there is none. */
static size_t whole_request(const struct connection *c)
{
    const char *end = memmem(c->request, c->n, "\r\n\r\n", 4);
    if (end == NULL)
        return 0;
    size_t head = (size_t)(end + 4 - c->request);
    const char *length = strcasestr(c->request, "\ncontent-length:");
    size_t body = length != NULL && length < end ? strtoul(length + 16, NULL, 10) : 0;
    return head + body <= c->n ? head + body : 0;
}

static void read_some(int fd)
{
    struct connection *c = server.by_fd[fd];
    ssize_t got = read(fd, c->request + c->n, REQUEST_BYTES - 1 - c->n);
    if (got <= 0) {
        if (got == 0 || errno != EAGAIN)
            drop(fd);
        return;
    }
    c->n += (size_t)got;
    c->request[c->n] = '\0';
    if (whole_request(c) == 0)
        return;
    c->n = 0; /* a client of this bench sends the next request after the answer */
    server.requests++;
    server.waiting[(server.first + server.count) % CONNECTIONS] =
        (struct waiting){fd, now_us() + server.delay_us};
    if (++server.count > (size_t)server.most)
        server.most = (long)server.count;
}

/* With `bytes`, the body also has a string of that many random letters. */
static void make_answer(size_t bytes)
{
    char *text = calloc(bytes + 1, 1), *body;
    for (size_t i = 0; i < bytes; i++)
        text[i] = (char)('a' + random() % 26);
    int n = bytes > 0 ? asprintf(&body, "{\"id\":\"r-1\",\"text\":\"%s\"}", text)
                      : asprintf(&body, "{\"id\":\"r-1\",\"paid\":\"12.50\"}");
    if (n < 0 || asprintf(&server.answer,
                          "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", n, body) < 0)
        exit(1);
    server.answer_n = strlen(server.answer);
    free(text);
    free(body);
}

static void answer_due(void)
{
    int64_t now = now_us();
    while (server.count > 0 && server.waiting[server.first].due_us <= now) {
        int fd = server.waiting[server.first].fd;
        server.first = (server.first + 1) % CONNECTIONS;
        server.count--;
        if (server.by_fd[fd]->open && write(fd, server.answer, server.answer_n) < 0)
            drop(fd);
    }
}

static int wait_ms(void)
{
    if (server.count == 0)
        return 1000;
    int64_t left = server.waiting[server.first].due_us - now_us();
    return left > 0 ? (int)(left / 1000 + 1) : 0;
}

static int listen_somewhere(void)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t n = sizeof(at);
    if (bind(fd, (struct sockaddr *)&at, n) != 0 || listen(fd, 16384) != 0 ||
        getsockname(fd, (struct sockaddr *)&at, &n) != 0) {
        perror("tool_server");
        exit(1);
    }
    printf("{\"port\":%d}\n", ntohs(at.sin_port));
    fflush(stdout);
    return fd;
}

int main(int argc, char **argv)
{
    server.delay_us = argc > 1 ? atol(argv[1]) * 1000 : 0;
    make_answer(argc > 2 ? strtoul(argv[2], NULL, 10) : 0);
    server.waiting = calloc(CONNECTIONS, sizeof(*server.waiting));
    server.epoll = epoll_create1(0);
    int listener = listen_somewhere();
    struct epoll_event e = {.events = EPOLLIN, .data.fd = listener}, got[EVENTS];
    epoll_ctl(server.epoll, EPOLL_CTL_ADD, listener, &e);
    e.data.fd = STDIN_FILENO;
    epoll_ctl(server.epoll, EPOLL_CTL_ADD, STDIN_FILENO, &e);
    for (;;) {
        int n = epoll_wait(server.epoll, got, EVENTS, wait_ms());
        for (int i = 0; i < n; i++) {
            int fd = got[i].data.fd;
            if (fd == STDIN_FILENO) {
                printf("{\"requests\":%ld,\"most_at_once\":%ld}\n", server.requests, server.most);
                return 0;
            }
            if (fd == listener)
                accept_all(listener);
            else
                read_some(fd);
        }
        answer_due();
    }
}
