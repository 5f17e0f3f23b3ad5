/* The threads that execute tool functions. One is added when all others are busy. */
#include "../worker.h"

#ifndef HOLDFAST_WORKER_THREADS_H
#define HOLDFAST_WORKER_THREADS_H

/* A requested delay tells the pod that the refusal is no fault of this worker. */
#define HFI_BUSY_RETRY_MS 250

struct hfi_server {
    const struct holdfast_host *host;
    void *state;
    bool stopping; /* accessed atomically */
    pthread_mutex_t output_lock;

    pthread_t threads[HFI_MAX_THREADS]; /* only the thread that reads messages uses these two */
    int thread_count;

    pthread_mutex_t lock; /* for the rest */
    pthread_cond_t changed;
    struct hfi_op *first; /* waiting for a thread */
    struct hfi_op *last;
    int unfinished; /* waiting or executing */
    bool closed;
};

/* A failure means that the pod has gone, which the reading thread notices. */
HFI_PRIVATE void hfi_send(struct hfi_server *server, const char *line)
{
    pthread_mutex_lock(&server->output_lock);
    for (size_t left = strlen(line); left > 0;) {
        ssize_t written = write(server->host->output, line, left);
        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0)
            break;
        line += written;
        left -= (size_t)written;
    }
    pthread_mutex_unlock(&server->output_lock);
}

/* A reply that needs no memory. `rest` is a verb and a short body. */
HFI_PRIVATE void hfi_send_fixed(struct hfi_server *server, uint64_t id, const char *rest)
{
    char line[200];
    (void)snprintf(line, sizeof line, "%" PRIu64 " %s\n", id, rest);
    hfi_send(server, line);
}

/* Sends the reply, and frees the operation. */
HFI_PRIVATE void hfi_finish(struct hfi_server *server, struct hfi_op *op)
{
    const char *line = hfi_reply_of(op);
    if (line != NULL)
        hfi_send(server, line);
    else
        hfi_send_fixed(server, op->id, "unknown {\"detail\":\"out of memory\"}");
    hf_op_free(&op->shown);
}

HFI_PRIVATE void hfi_turn_away(struct hf_op *op)
{
    hf_not_sent(op, "no thread was free in time; see threads in HF_WORKER()", HFI_BUSY_RETRY_MS);
}

HFI_PRIVATE void hfi_execute_op(const struct hfi_server *server, struct hfi_op *op)
{
    const struct holdfast_host *host = server->host;
    if (__atomic_load_n(&server->stopping, __ATOMIC_RELAXED) ||
        hfi_unix_ms() >= op->start_before_ms) {
        hfi_turn_away(&op->shown);
        return;
    }
    if (host->executing != NULL)
        host->executing(op->id, op->shown.tool, op->shown.operation_id);
    hfi_call_function(op);
    if (host->executing != NULL)
        host->executing(0, NULL, NULL);
}

/* Needs the lock. */
HFI_PRIVATE void hfi_append(struct hfi_server *server, struct hfi_op *op)
{
    op->next = NULL;
    *(server->first != NULL ? &server->last->next : &server->first) = op;
    server->last = op;
}

/* NULL once the server is closed and nothing waits. */
HFI_PRIVATE struct hfi_op *hfi_await_op(struct hfi_server *server)
{
    pthread_mutex_lock(&server->lock);
    while (server->first == NULL && !server->closed)
        pthread_cond_wait(&server->changed, &server->lock);
    struct hfi_op *op = server->first;
    if (op != NULL)
        server->first = op->next;
    pthread_mutex_unlock(&server->lock);
    return op;
}

HFI_PRIVATE void hfi_execute_ops(void *argument)
{
    struct hfi_server *server = (struct hfi_server *)argument;
    for (struct hfi_op *op; (op = hfi_await_op(server)) != NULL;) {
        hfi_execute_op(server, op);
        /* The reply can bring the next call, which must not take this thread for busy. */
        pthread_mutex_lock(&server->lock);
        server->unfinished--;
        pthread_mutex_unlock(&server->lock);
        hfi_finish(server, op);
    }
}

HFI_PRIVATE void *hfi_run_thread(void *server)
{
    const struct holdfast_host *host = ((struct hfi_server *)server)->host;
    if (host->guard != NULL)
        host->guard(host, hfi_execute_ops, server);
    else
        hfi_execute_ops(server);
    return NULL;
}

/* Takes the operation. */
HFI_PRIVATE void hfi_enqueue(struct hfi_server *server, struct hfi_op *op)
{
    pthread_mutex_lock(&server->lock);
    bool all_busy = server->unfinished++ >= server->thread_count;
    hfi_append(server, op);
    pthread_mutex_unlock(&server->lock);
    pthread_cond_signal(&server->changed);
    /* If no thread can be created, the operation waits for another, or is turned away. */
    if (all_busy && server->thread_count < hfi_thread_limit() &&
        pthread_create(&server->threads[server->thread_count], NULL, hfi_run_thread, server) == 0)
        server->thread_count++;
}

/* Answers the operations that have waited too long, before the pod takes them for unknown. Returns
 * whether others still wait. */
HFI_PRIVATE bool hfi_turn_away_late(struct hfi_server *server)
{
    int64_t now_ms = hfi_unix_ms();
    struct hfi_op *late = NULL;
    pthread_mutex_lock(&server->lock);
    struct hfi_op *next = server->first;
    server->first = NULL;
    for (struct hfi_op *op; (op = next) != NULL;) {
        next = op->next;
        if (now_ms < op->start_before_ms) {
            hfi_append(server, op);
        } else {
            server->unfinished--;
            op->next = late;
            late = op;
        }
    }
    bool others_wait = server->first != NULL;
    pthread_mutex_unlock(&server->lock);
    for (struct hfi_op *op; (op = late) != NULL;) {
        late = op->next;
        hfi_turn_away(&op->shown);
        hfi_finish(server, op);
    }
    return others_wait;
}

/* Tells the functions to stop, and waits for them. */
HFI_PRIVATE void hfi_stop_threads(struct hfi_server *server)
{
    __atomic_store_n(&server->stopping, true, __ATOMIC_RELAXED);
    pthread_mutex_lock(&server->lock);
    server->closed = true;
    pthread_cond_broadcast(&server->changed);
    pthread_mutex_unlock(&server->lock);
    for (int i = 0; i < server->thread_count; i++)
        pthread_join(server->threads[i], NULL);
    hfi_execute_ops(server); /* turns away those for which no thread could be created */
}

#endif
