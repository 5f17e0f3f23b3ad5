// I: submissions while PostgreSQL refuses, pods are killed, join and leave, read everything again,
// and stand still for too long.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/uuid.h"
#include "drill/drill_int.h"

enum {
    REFUSE_US = 10 * 1000 * 1000,
    KILLS = 4,
    STORM = 8,
    STALL_US = 9 * 1000 * 1000,
    DARK_US = 12 * 1000 * 1000
};

struct ingest {
    struct letter *l;
    int sent; // distinct submissions
    const char *group;
};

// Every tenth is sent twice with one request_id: that is one submission.
static bool send(struct ingest *in, int n)
{
    struct letter *l = in->l;
    for (int i = 0; i < n; i++) {
        const char *task = task_of(l, arena_printf(l->drill->arena, "r%d", in->sent));
        const char *key = arena_printf(l->drill->arena, "\"request_id\":\"%s\",", task);
        for (int twice = 0; twice <= (in->sent % 10 == 0); twice++)
            if (!submit(l, task, "plan", key, "{\"steps\":[]}"))
                return false;
        in->sent++;
        if (l->drill->interrupted)
            return letter_unreached(l, "the drill was interrupted");
    }
    return true;
}

static int64_t lag(struct ingest *in, const char *group)
{
    struct drill *d = in->l->drill;
    struct broker_error error;
    char topic[200];
    int64_t n = -1;
    snprintf(topic, sizeof topic, "%stasks", d->topic_prefix);
    if (broker_group_lag(d->broker, group, topic, 5000, &n, &error) != BROKER_OK)
        return -1;
    return n;
}

static void lag_returns(struct ingest *in, const char *when, const char *group)
{
    struct letter *l = in->l;
    int64_t deadline = clock_deadline_us(40 * CLOCK_SECOND), n;
    while ((n = lag(in, group)) != 0 && clock_mono_us() < deadline)
        if (!drill_nap(l->drill, 200 * CLOCK_MS))
            break;
    letter_number(l, arena_printf(l->drill->arena, "%s: consumer lag, without a restart", when),
                  0, n);
}

static void all_there(struct ingest *in, const char *when)
{
    struct letter *l = in->l;
    must(l, arena_printf(l->drill->arena, "%s: runs created and runs succeeded", when),
         arena_printf(l->drill->arena, "%d %d", in->sent, in->sent), 90,
         "select count(*) || ' ' || count(*) filter (where status = 'succeeded') from agent_runs "
         "where "
         "task_id like '%s-r%%'",
         l->id);
}

static bool refused(struct ingest *in)
{
    struct letter *l = in->l;
    struct drill *d = l->drill;
    long before = front_refused(d->pg);
    if (!send(in, 50))
        return false;
    front_set(d->pg, FRONT_REFUSE, 0);
    front_cut(d->pg);
    letter_step(l, "PostgreSQL refuses every connection");
    int64_t end = clock_deadline_us(REFUSE_US);
    if (!send(in, 150))
        return false;
    while (clock_mono_us() < end)
        if (!drill_nap(d, 100 * CLOCK_MS))
            return letter_unreached(l, "the drill was interrupted");
    long refusals = front_refused(d->pg) - before;
    front_set(d->pg, FRONT_PASS, 0);
    letter_step(l, "PostgreSQL is back after 10 s; %ld connections were refused", refusals);
    if (refusals == 0)
        return letter_unreached(l, "no pod tried to connect during the outage");
    all_there(in, "after PostgreSQL refused for 10 s");
    lag_returns(in, "after PostgreSQL refused", in->group);
    return true;
}

static int jitter_ms(int most)
{
    uint16_t n;
    uuid_random_bytes(&n, sizeof n);
    return n % most;
}

// Durable and not yet committed: more lag than what is not durable.
static bool killed(struct ingest *in, struct drill_pod *pods[2])
{
    struct letter *l = in->l;
    struct drill *d = l->drill;
    int reached = 0;
    for (int i = 0; i < KILLS; i++) {
        if (!send(in, 30) || !drill_nap(d, jitter_ms(120) * CLOCK_MS))
            return false;
        if (i % 2 == 1 && // on a slow machine the pause ends before anything is durable
            !reach(l, "a new record is durable", "t", 30,
                   "select count(*) > %d from agent_runs where task_id like '%s-r%%'",
                   in->sent - 30, l->id))
            return false;
        pod_kill(l, pods[0]);
        pod_kill(l, pods[1]);
        int64_t durable =
            ask_number(d, "select count(*) from agent_runs where task_id like '%s-r%%'", l->id);
        int64_t behind = lag(in, in->group);
        reached += behind > 2 * (in->sent - durable); // a submission has at most two records
        letter_step(l, "all pods dead: %lld of %d durable, %lld records not committed",
                    (long long)durable, in->sent, (long long)behind);
        if (!pod_up(l, &pods[0], (const char *const[]){NULL}) ||
            !pod_up(l, &pods[1], (const char *const[]){NULL}) ||
            !reach(l, "the new pods have the partitions: durable runs",
                   arena_printf(d->arena, "%d", in->sent), 30,
                   "select count(*) from agent_runs where task_id like '%s-r%%'", l->id))
            return false;
    }
    if (reached == 0)
        return letter_unreached(l, "no kill fell between a submission and its offset commit");
    letter_step(l, "%d of %d kills fell between a submission and its offset commit", reached,
                KILLS);
    all_there(in, "after the kills");
    return true;
}

static bool storm(struct ingest *in)
{
    struct letter *l = in->l;
    struct drill_pod *pods[STORM];
    for (int i = 0; i < STORM; i++) {
        pods[i] = pod_start(l, (const char *const[]){NULL});
        if (pods[i] == NULL || !send(in, 10))
            return false;
    }
    for (int i = 0; i < STORM; i++) {
        if (!pod_ready(l, pods[i]) || !send(in, 10))
            return false;
        if (i % 3 == 0)
            pod_kill(l, pods[i]);
        else if (!pod_end(l, pods[i]))
            return letter_unreached(l, "%s did not exit cleanly", pods[i]->name);
    }
    letter_step(l, "%d pods joined and left", STORM);
    all_there(in, "after the rebalance storm");
    lag_returns(in, "after the rebalance storm", in->group);
    return true;
}

static bool stall(struct ingest *in, struct drill_pod *pod)
{
    struct letter *l = in->l;
    struct drill *d = l->drill;
    if (!pod_stop(l, pod) || !send(in, 50))
        return false;
    int64_t end = clock_deadline_us(STALL_US);
    while (clock_mono_us() < end)
        if (!drill_nap(d, 100 * CLOCK_MS))
            return letter_unreached(l, "the drill was interrupted");
    pod_continue(l, pod);
    if (!send(in, 50))
        return false;
    all_there(in, "after a stall beyond max.poll.interval.ms");
    lag_returns(in, "after the stall", in->group);
    return true;
}

// For longer than a session lasts: their group is without them, and its records are anybody's.
static bool unseen(struct ingest *in)
{
    struct letter *l = in->l;
    struct drill *d = l->drill;
    struct drill_pod *pod;
    pods_end_all(d);
    if (!brokers_front(l) || !pod_up(l, &pod, (const char *const[]){NULL}) || !send(in, 30))
        return false;
    brokers_set(d, FRONT_DARK);
    letter_step(l, "Kafka is unreachable");
    int64_t end = clock_deadline_us(DARK_US);
    if (!send(in, 50))
        return false;
    while (clock_mono_us() < end)
        if (!drill_nap(d, 100 * CLOCK_MS))
            return letter_unreached(l, "the drill was interrupted");
    brokers_set(d, FRONT_PASS);
    letter_step(l, "Kafka is reachable");
    pod_must_log(l, pod, "the pod detects its session timeout", "kafka.log", "facility",
                 "SESSTMOUT", 0);
    all_there(in, "after the Kafka outage");
    lag_returns(in, "after the Kafka outage", in->group);
    return true;
}

// Everything from the beginning, by a group that has no offsets.
static bool again(struct ingest *in)
{
    struct letter *l = in->l;
    struct drill *d = l->drill;
    struct drill_pod *pod;
    const char *group = arena_printf(d->arena, "%s-%s-again", d->prefix, l->id);
    pods_end_all(d);
    if (!pod_up(l, &pod,
                (const char *const[]){arena_printf(d->arena, "ingest.group=%s", group), NULL}))
        return false;
    lag_returns(in, "after an offset reset", group);
    all_there(in, "after an offset reset");
    return true;
}

void letter_i(struct drill *d, struct letter *l)
{
    static const char *const sets[] = {"kafka.consumer.max.poll.interval.ms=6000", NULL};
    struct drill_pod *pods[2];
    struct ingest in = {.l = l, .group = arena_printf(d->arena, "%s-%s-pods", d->prefix, l->id)};
    if (!pod_up(l, &pods[0], sets) || !pod_up(l, &pods[1], sets) || !refused(&in) ||
        !stall(&in, pods[0]) || !killed(&in, pods) || !storm(&in) || !unseen(&in) || !again(&in))
        return;
    settles(l);
    letter_number(l, "run.succeeded events", in.sent,
                  events_of_letter(l, "run.succeeded"));
}
