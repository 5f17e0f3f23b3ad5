#include "drill/remote.h"

#include <stdlib.h>
#include <string.h>

#include "base/lock.h"
#include "base/memory.h"
#include "net/http_server.h"

struct effect {
    char *key;
    int64_t executed, number, epoch;
};

struct remote {
    struct http_server *server;
    struct lock lock;
    struct effect *effects;
    size_t n;
    int64_t requests, executions;
};

static struct effect *find(struct remote *r, const char *key)
{
    for (size_t i = 0; i < r->n; i++)
        if (strcmp(r->effects[i].key, key) == 0)
            return &r->effects[i];
    return NULL;
}

static struct effect *find_or_make(struct remote *r, const char *key)
{
    struct effect *e = find(r, key);
    if (e != NULL)
        return e;
    r->effects = memory_resize(r->effects, r->n + 1, sizeof *r->effects);
    e = &r->effects[r->n++];
    *e = (struct effect){.key = memory_copy_text(key), .epoch = -1};
    return e;
}

// Thread: the server's.
static void serve(void *opaque, const struct http_server_request *request,
                  struct http_server_answer *answer)
{
    struct remote *r = opaque;
    if (!http_server_is_whole(request)) {
        answer->wants_body = true;
        return;
    }
    const char *key = http_server_header(request, "Idempotency-Key");
    const char *epoch = http_server_header(request, "Holdfast-Epoch");
    bool once = strncmp(http_server_path(request), "/key", 4) == 0;
    LOCK_SCOPE(&r->lock);
    answer->content_type = "application/json";
    struct effect *e = find_or_make(r, key != NULL ? key : "");
    r->requests++;
    if (epoch != NULL && strtoll(epoch, NULL, 10) > e->epoch)
        e->epoch = strtoll(epoch, NULL, 10);
    if (!once || e->executed == 0) {
        e->executed++;
        e->number = ++r->executions;
    }
    text_addf(answer->body, "{\"id\":\"drill-%lld\",\"execution\":%lld}", (long long)e->number,
              (long long)e->executed);
}

bool remote_open(struct remote **ret)
{
    struct remote *r = memory_new(1, sizeof *r);
    lock_init(&r->lock);
    if (http_server_open("127.0.0.1:0", serve, r, &r->server, NULL) == OUTCOME_OK) {
        *ret = r;
        return true;
    }
    free(r);
    return false;
}

void remote_close(struct remote *r)
{
    if (r == NULL)
        return;
    http_server_close(r->server);
    for (size_t i = 0; i < r->n; i++)
        free(r->effects[i].key);
    free(r->effects);
    lock_destroy(&r->lock);
    free(r);
}

uint16_t remote_port(const struct remote *r)
{
    return http_server_port(r->server);
}

int64_t remote_executed(struct remote *r, const char *key)
{
    LOCK_SCOPE(&r->lock);
    const struct effect *e = find(r, key);
    return e != NULL ? e->executed : 0;
}

int64_t remote_epoch(struct remote *r, const char *key)
{
    LOCK_SCOPE(&r->lock);
    const struct effect *e = find(r, key);
    return e != NULL ? e->epoch : -1;
}

int64_t remote_requests(struct remote *r)
{
    LOCK_SCOPE(&r->lock);
    return r->requests;
}
