// One process of the product: waits for its services, starts pool, outbox and console, ends
// gracefully.
#include "cli/pod.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "admin/auto_open.h"
#include "admin/durability.h"
#include "admin/failover/recover.h"
#include "admin/installation/user_topics.h"
#include "base/cgroup.h"
#include "base/clock.h"
#include "base/ending.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/oom_guard.h"
#include "base/startup.h"
#include "base/stop_point.h"
#include "broker/health.h"
#include "broker/receipt.h"
#include "cli/command.h"
#include "cli/session.h"
#include "console/console.h"
#include "fence/calls/approvals.h"
#include "fence/calls/failover.h"
#include "fence/calls/ledger.h"
#include "fence/calls/presence.h"
#include "fence/fence.h"
#include "fence/poll_filter.h"
#include "fence/streams/writer.h"
#include "net/trace/trace.h"
#include "outbox/outbox.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/new_sources.h"
#include "pool/ingest/ownership.h"
#include "pool/pool.h"
#include "schemas/protect/seal_log.h"
#include "worker/resume.h"

enum {
    TRY_US = 500 * 1000,           // one look at a service that is not up yet
    PROGRESS_US = 5 * 1000 * 1000, // between two lines about the same wait
    OVERLAP_POLL_US = 2 * 1000 * 1000,
    ADMIT_POLL_US = 100 * 1000,
    REGISTER_POLL_US = 5 * 1000,
    SERVICE_TIMEOUT_MS = 2000,
    STARTUP_HOLD_US = 2 * 1000 * 1000, // enough to start handler processes on a busy host
};

struct pod {
    const struct config *cfg;
    struct lock lock;    // over what the console's thread reads while main starts and stops
    const char *waiting; // a sentence while starting or stopping, NULL when it runs
    struct workers *workers;
    struct pool *pool;
    struct outbox *outbox;
    struct console *console;
    struct auto_open *auto_open;
    struct broker *broker; // the pool's; outlives it
    struct broker_health *health;
    int64_t drain_ms; // config_drain_ms() of the configuration and of every build
    struct arena *arena;
    const struct config *pool_cfg; // without the sources that wait
    bool started_by_up;
    bool embedded_broker;
    bool asked_to_end; // before it ran
};

static void block_signals(sigset_t *ret_set)
{
    sigemptyset(ret_set);
    sigaddset(ret_set, SIGTERM);
    sigaddset(ret_set, SIGINT);
    sigaddset(ret_set, SIGHUP);
    pthread_sigmask(SIG_BLOCK, ret_set, NULL);
    signal(SIGPIPE, SIG_IGN);
}

// True when the pod shall end. SIGHUP opens the log file anew, for rotation.
static bool asked_to_end(const struct pod *pod, const sigset_t *set, int64_t wait_us)
{
    int64_t deadline = clock_deadline_us(wait_us);
    for (;;) {
        int64_t left = deadline - clock_mono_us();
        struct timespec timeout = {left > 0 ? left / CLOCK_SECOND : 0,
                                   left > 0 ? (left % CLOCK_SECOND) * 1000 : 0};
        int number =
            wait_us == CLOCK_FOREVER ? sigwaitinfo(set, NULL) : sigtimedwait(set, NULL, &timeout);
        if (number == SIGHUP) {
            if (!log_reopen())
                log_event(LOG_ERROR, "log.reopen_failed", LOG_TEXT("file", "log.file"));
            continue;
        }
        if (number == SIGTERM || number == SIGINT) {
            ending_arm_kill(pod->drain_ms * CLOCK_MS);
            log_event(LOG_INFO, "pod.signal", LOG_TEXT("signal", strsignal(number)));
            return true;
        }
        if (wait_us != CLOCK_FOREVER && clock_mono_us() >= deadline)
            return false;
    }
}

static void set_waiting(struct pod *pod, const char *sentence)
{
    lock_take(&pod->lock);
    pod->waiting = sentence;
    lock_drop(&pod->lock);
}

// The console asks, also while the pod starts or ends.
static bool pod_ready(void *opaque, struct text *why)
{
    struct pod *pod = opaque;
    bool ready = false;
    lock_take(&pod->lock);
    if (pod->waiting != NULL) {
        text_addf(why, "%s\n", pod->waiting);
    } else {
        ready = pod->pool == NULL || pool_ready(pod->pool, why);
        ready = workers_ready(pod->workers, why) && ready;
        if (broker_has_denied_consumer(pod->broker)) {
            text_add_str(why, "Kafka denies this pod its consumer group: holdfast doctor\n");
            ready = false;
        }
        if (broker_has_denied_topic(pod->broker)) {
            text_add_str(why, "Kafka denies this pod a topic that it reads: holdfast doctor\n");
            ready = false;
        }
        struct outbox_health health = {.ledger_connected = true, .relay_connected = true};
        if (pod->outbox != NULL)
            outbox_health(pod->outbox, &health);
        health.ledger_connected |= !health.dispatch_enabled;
        health.relay_connected |= !health.relay_enabled;
        if (!health.ledger_connected)
            text_add_str(why, "the dispatcher has no connection to PostgreSQL\n");
        if (!health.relay_connected)
            text_add_str(why, "the relay has no connection to PostgreSQL\n");
        if (health.gate_closed)
            text_add_str(why, "the gate is closed: holdfast gate status\n");
        if (health.letters_wait)
            text_add_str(
                why, "Kafka rejects dead-letter records; their source partitions are blocked\n");
        ready = ready && health.ledger_connected && health.relay_connected && !health.letters_wait;
    }
    lock_drop(&pod->lock);
    return ready;
}

// One line at once and then every few seconds, so that a person sees what is waited for.
static void tell_progress(const char *service, const char *reason, int64_t *told_us)
{
    int64_t now = clock_mono_us();
    if (*told_us != 0 && now - *told_us < PROGRESS_US)
        return;
    *told_us = now;
    log_event(LOG_WARN, "pod.waiting", LOG_TEXT("for", service), LOG_TEXT("reason", reason));
}

// Every call of this program, those of threads included that meet the database only later.
static enum outcome compare_calls(struct fence *lane)
{
    enum outcome outcome = fence_connect(lane, TRY_US);
    if (outcome == OUTCOME_OK)
        outcome = outbox_check(lane);
    if (outcome == OUTCOME_OK)
        outcome = console_check(lane);
    if (outcome == OUTCOME_OK)
        outcome = presence_check_schema(lane);
    return outcome;
}

// A pod that is told `strict` does nothing where the gate does not ask for a standby. (Where it
// asks for one and there is none, the pod still takes submissions.) NULL: it does.
static const char *strict_is_not_kept(const struct config *cfg, const struct server_row *server)
{
    return cfg->failover.mode != FAILOVER_STRICT || span_eq_text(server->failover_mode, "strict")
               ? NULL
               : "the installation has another mode; see holdfast failover mode";
}

static bool wait_for_postgres(struct pod *pod, const sigset_t *signals, struct arena *arena,
                              struct server_row *ret_server)
{
    struct fence *lane = NULL;
    enum outcome outcome = fence_open(pod->cfg, "start", SERVICE_TIMEOUT_MS, &lane);
    int64_t told_us = 0;
    bool up = outcome == OUTCOME_OK;
    while (up) {
        arena_reset(arena);
        outcome = compare_calls(lane);
        if (outcome == OUTCOME_OK)
            outcome = ledger_facts(lane, arena, ret_server);
        if (outcome == OUTCOME_OK) // before this pod can claim a call that is already queued
            outcome = fence_require_approvals(lane, pod->cfg, arena);
        const char *service = "PostgreSQL", *reason = fence_error(lane);
        if (outcome == OUTCOME_OK) {
            service = "failover.mode = strict";
            reason = strict_is_not_kept(pod->cfg, ret_server);
            if (reason == NULL)
                break;
        } else if (outcome == OUTCOME_DB_DRIFT) {
            service = "PostgreSQL's schema (holdfast migrate)";
        }
        set_waiting(pod, "PostgreSQL cannot be used yet: see the log, or run holdfast doctor");
        tell_progress(service, *reason != '\0' ? reason : outcome_sentence(outcome), &told_us);
        pod->asked_to_end = asked_to_end(pod, signals, TRY_US);
        up = !pod->asked_to_end;
    }
    fence_close(lane);
    return up;
}

static void on_kafka_log(void *opaque, int level, const char *facility, const char *text)
{
    (void)opaque;
    log_event(level <= 3   ? LOG_ERROR
              : level == 4 ? LOG_WARN
                           : LOG_DEBUG,
              "kafka.log", LOG_TEXT("facility", facility), LOG_TEXT("text", text));
}

static void on_kafka_error(void *opaque, const char *text, bool fatal)
{
    (void)opaque;
    log_event(fatal ? LOG_ERROR : LOG_WARN, "kafka.error", LOG_TEXT("text", text));
}

// A database with other topics than its own is a copy, and its gate closes. Under another prefix
// the pod does not start either, in case the mistake is in its own configuration.
static bool wait_for_topics(struct pod *pod, const sigset_t *signals, const char *cluster)
{
    int64_t told_us = 0;
    struct text why CLEANUP(text_free) = TEXT_EMPTY;
    struct text installation CLEANUP(text_free) = TEXT_EMPTY;
    while (!pod->asked_to_end && !topics_are_own(pod->cfg, cluster, &installation, &why)) {
        set_waiting(pod, "the database has not accepted these topics: see the log");
        tell_progress("the database to accept its topics", why.p, &told_us);
        pod->asked_to_end = asked_to_end(pod, signals, TRY_US);
    }
    if (!pod->asked_to_end)
        broker_set_owner(pod->broker,
                         ownership_name(text_span(&installation), pod->started_by_up, pod->arena));
    return !pod->asked_to_end;
}

// Precedes wait_for_topics(), which would tie the database to a prefix that has to be changed.
static bool wait_for_other_installation(struct pod *pod, const sigset_t *signals)
{
    int64_t told_us = 0;
    struct text why CLEANUP(text_free) = TEXT_EMPTY;
    while (!pod->asked_to_end &&
           !ownership_allows_start(pod->broker, pod->cfg, pod->started_by_up, &why)) {
        set_waiting(pod, "another installation may use these topics or groups: see the log");
        tell_progress("topics and groups of its own", why.p, &told_us);
        pod->asked_to_end = asked_to_end(pod, signals, OVERLAP_POLL_US);
    }
    return !pod->asked_to_end;
}

static bool admit_sources(struct pod *pod, const sigset_t *signals)
{
    int64_t told_us = 0;
    struct text why CLEANUP(text_free) = TEXT_EMPTY;
    pod->pool_cfg = pod->started_by_up ? pod->cfg : NULL;
    while (pod->pool_cfg == NULL && !pod->asked_to_end) {
        pod->pool_cfg = new_sources_admit(pod->cfg, pod->broker, pod->arena, &why);
        if (pod->pool_cfg != NULL)
            break;
        set_waiting(pod, "PostgreSQL cannot be used yet: see the log, or run holdfast doctor");
        tell_progress("the database to accept its sources", why.p, &told_us);
        pod->asked_to_end = asked_to_end(pod, signals, TRY_US);
    }
    return !pod->asked_to_end;
}

static bool wait_for_kafka(struct pod *pod, const sigset_t *signals)
{
    const struct broker_hooks hooks = {.log = on_kafka_log, .error = on_kafka_error};
    pod->broker = session_broker(pod->cfg, &hooks);
    if (pod->broker == NULL)
        return false;
    char cluster[128];
    struct broker_error error;
    int64_t told_us = 0;
    while (broker_cluster_id(pod->broker, SERVICE_TIMEOUT_MS, cluster, sizeof cluster, &error) !=
           BROKER_OK) {
        set_waiting(pod, "waiting for Kafka");
        tell_progress("Kafka", error.text, &told_us);
        pod->asked_to_end = asked_to_end(pod, signals, TRY_US);
        if (pod->asked_to_end)
            return false;
    }
    pod->embedded_broker = broker_cluster_is_mock(cluster);
    const char *inputs[INGEST_TOPICS_MAX]; // the first is holdfast's tasks topic
    size_t input_n = ingest_topics(pod->cfg, inputs, pod->arena);
    if (!pod->embedded_broker)
        pod->health = broker_health_start(pod->broker, pod->cfg, inputs + 1, input_n - 1);
    return (pod->embedded_broker || wait_for_other_installation(pod, signals)) &&
           wait_for_topics(pod, signals, cluster) && admit_sources(pod, signals);
}

static void tell_durability(const struct durability *durable)
{
    if (!durable->holds)
        log_event(LOG_ERROR, "pod.not_durable", LOG_TEXT("check", durable->check),
                  LOG_TEXT("detail", durable->says), LOG_TEXT("fix", durable->fix));
}

// A missing topic has a finding of its own, which ends when the topic appears.
static void look_at_user_topics(const struct pod *pod, struct arena *arena)
{
    size_t n;
    const struct user_topic *topics = user_topics_check(pod->broker, pod->cfg, arena, &n);
    for (const struct user_topic *t = topics; t < topics + n; t++) {
        if (!t->is_described || !t->state.exists)
            continue;
        struct durability durable = durability_of_topic(arena, t->topic.name, &t->state);
        if (!t->state.ok)
            durable = (struct durability){.check = durable.check,
                                          .says = t->state.detail,
                                          .fix = "set its cleanup.policy to delete"};
        tell_durability(&durable);
    }
}

// Outside development what is acknowledged must survive the loss of a machine (protocol, section
// 10). It is told, and the pod works: it would not be safer if it did not.
static void look_at_durability(const struct pod *pod, const struct server_row *row,
                               struct arena *arena)
{
    struct durability durable[DURABILITY_SERVER];
    durability_of_server(row, durable);
    for (size_t i = 0; i < COUNT_OF(durable); i++)
        tell_durability(&durable[i]);

    struct broker_topic topics[BROKER_TOPIC_ROLES];
    struct broker_topic_state states[BROKER_TOPIC_ROLES];
    struct broker_error error;
    broker_topics_of(pod->cfg->topics.prefix, (int32_t)pod->cfg->topics.partitions, row->shards,
                     topics);
    if (broker_topics_check(pod->broker, topics, COUNT_OF(topics), SERVICE_TIMEOUT_MS, states,
                            &error) != BROKER_OK) {
        log_event(LOG_WARN, "pod.durability_unknown", LOG_TEXT("detail", error.text),
                  LOG_TEXT("fix", "grant DESCRIBE and DESCRIBE_CONFIGS"));
        return;
    }
    for (size_t i = 0; i < COUNT_OF(topics); i++) {
        struct durability topic = durability_of_topic(arena, topics[i].name, &states[i]);
        if (states[i].exists)
            tell_durability(&topic);
    }
    look_at_user_topics(pod, arena);
}

static void events_committed(void *outbox)
{
    outbox_notify_events(outbox);
}

static void starts_committed(void *outbox)
{
    outbox_notify_starts(outbox);
}

static void intents_committed(void *outbox)
{
    outbox_notify_intents(outbox);
}

static int64_t reserve_call(void *outbox, const struct worker_build *build,
    struct span tool)
{
    return outbox_reserve_call(outbox, build, tool);
}

static void unreserve_call(void *outbox, const struct worker_build *build,
    struct span tool)
{
    outbox_unreserve_call(outbox, build, tool);
}

static void send_call(void *outbox, const struct worker_build *build,
    struct span owner, const struct ledger_claimed *claim,
                      int64_t asked_us)
{
    outbox_send_call(outbox, build, owner, claim, asked_us);
}

static bool awaits_calls(void *outbox)
{
    return outbox_awaits_calls(outbox);
}

static bool is_calling(void *outbox, struct uuid run_id)
{
    return outbox_is_calling(outbox, run_id);
}

static void run_updated(void *pool, const struct fence_update *update)
{
    pool_run_updated(pool, update);
}

static void run_due(void *pool, struct uuid run_id, int64_t epoch)
{
    pool_run_due(pool, run_id, epoch);
}

// What the ledger made of it, as HTTP says it: 2xx is known now, 4xx will not get better by saying
// it again, 503 may be said again.
static unsigned on_completion(void *opaque, struct span body, struct span by, struct text *ret_said)
{
    enum outcome outcome = outbox_complete(opaque, body, by, ret_said);
    if (outcome == OUTCOME_SETTLED)
        return 200;
    if (outcome == OUTCOME_EVIDENCE_ONLY)
        return 202;
    if (outcome == OUTCOME_CONTRADICTION || outcome == OUTCOME_DIGEST_MISMATCH)
        return 409;
    if (outcome == OUTCOME_MISSING)
        return 404;
    bool never = outcome == OUTCOME_ITEM_ERROR || outcome == OUTCOME_DB_BUG; // as it is said
    return outcome == OUTCOME_INVALID || never ? 400 : 503;
}

static bool start_rooms(struct pod *pod)
{
    const char *reason = NULL;
    struct pool *pool = NULL;
    struct outbox *outbox = NULL;
    enum outcome outcome = OUTCOME_OK;
    if (pod->cfg->dispatch.enabled || pod->cfg->relay.enabled)
        outcome = outbox_start(pod->cfg, pod->broker, pod->embedded_broker, pod->workers, &outbox,
                               &reason);
    if (outcome != OUTCOME_OK) {
        say_error("holdfast config check", "outbox: %s",
                  reason != NULL ? reason : outcome_sentence(outcome));
        return false;
    }
    // The pool also reports the builds of a pod that only dispatches.
    if (pod->cfg->pool.enabled || pod->cfg->ingest.enabled || pod->cfg->sweep.enabled ||
        (pod->cfg->dispatch.enabled && pod->cfg->n_workers > 0))
        outcome = pool_start(pod->pool_cfg, pod->broker, pod->workers,
                             outbox != NULL
                                 ? &(struct pool_told){outbox, events_committed, starts_committed,
                                                       intents_committed, outbox_dispatcher(outbox),
                                                       reserve_call, unreserve_call, send_call,
                                                       awaits_calls, is_calling}
                                 : NULL,
                             &pool);
    if (outcome != OUTCOME_OK) {
        say_error("holdfast doctor",
                  "the pool cannot start; see the log's errors, such as handler.cannot_start");
        outbox_stop(outbox, 0);
        return false;
    }
    lock_take(&pod->lock);
    pod->pool = pool;
    pod->outbox = outbox;
    pod->waiting = NULL;
    lock_drop(&pod->lock);
    if (outbox != NULL && pod->cfg->pool.enabled)
        outbox_on_run_due(outbox, run_due, run_updated, pool);
    if (outbox != NULL)
        console_accept(pod->console, on_completion, outbox);
    return true;
}

// The pool first: what its handlers decide in their last moments is then still carried out by the
// outbox.
static void stop_rooms(struct pod *pod, const char *why)
{
    lock_take(&pod->lock);
    struct pool *pool = pod->pool;
    struct outbox *outbox = pod->outbox;
    pod->pool = NULL;
    pod->outbox = NULL;
    pod->waiting = why;
    lock_drop(&pod->lock);
    startup_release();
    int64_t deadline = clock_deadline_us(pod->drain_ms * CLOCK_MS);
    if (outbox != NULL) {
        outbox_drain(outbox, deadline);
        outbox_on_run_due(outbox, NULL, NULL, NULL);
    }
    if (pod->workers != NULL)
        workers_send_away(pod->workers);
    pool_stop(pool, pod->cfg->pool.grace_ms);
    int64_t left_ms = (deadline - clock_mono_us()) / CLOCK_MS;
    console_accept(pod->console, NULL, NULL);
    outbox_stop(outbox, left_ms > 0 ? left_ms : 0);
}

static bool start_console(struct pod *pod)
{
    const char *reason = NULL;
    if (console_start(pod->cfg, pod_ready, pod, &pod->console, &reason) != OUTCOME_OK) {
        say_error("choose a free address: --set admin.listen=127.0.0.1:0", "admin.listen = %s: %s",
                  pod->cfg->admin.listen, reason != NULL ? reason : "cannot be bound");
        return false;
    }
    if (pod->console != NULL) {
        char address[64];
        const char *colon = strrchr(pod->cfg->admin.listen, ':');
        snprintf(address, sizeof address, "%.*s:%u", (int)(colon - pod->cfg->admin.listen),
                 pod->cfg->admin.listen, console_port(pod->console));
        log_event(LOG_INFO, "console.listening", LOG_TEXT("address", address));
    }
    return true;
}

// A submission that follows pod.running must get its handler's options.
static bool wait_for_registration(struct pod *pod, const sigset_t *signals)
{
    while (pod->pool != NULL && !pool_is_registered(pod->pool) && !pod->asked_to_end)
        pod->asked_to_end = asked_to_end(pod, signals, REGISTER_POLL_US);
    return !pod->asked_to_end;
}

// Declarations include limits and approvals, so a build gets no work before PostgreSQL has them.
static void admit_builds(struct pod *pod)
{
    for (struct worker_build *build; (build = workers_pending(pod->workers)) != NULL;) {
        int64_t started_us = clock_mono_us(), drain_ms = config_drain_ms(&build->cfg);
        struct text refusal CLEANUP(text_free) = TEXT_EMPTY;
        const char *problem = pod->outbox != NULL ? outbox_add_build(pod->outbox, build) : NULL;
        if (problem != NULL)
            text_addf(&refusal, "has invalid declarations: %s", problem);
        else if (pod->pool != NULL && !pool_add_build(pod->pool, build, &refusal))
            return;
        workers_admit(pod->workers, build, refusal.p);
        if (refusal.n > 0)
            continue;
        pod->drain_ms = drain_ms > pod->drain_ms ? drain_ms : pod->drain_ms;
        if (pod->pool != NULL)
            pool_report_soon(pod->pool);
        log_event(LOG_INFO, "pod.reloaded",
                  LOG_INT("after_ms", (clock_mono_us() - started_us) / CLOCK_MS));
    }
}

// Returns the exit code.
static int serve(struct pod *pod, const sigset_t *signals)
{
    if (!wait_for_registration(pod, signals))
        return EXIT_HOLDS;
    log_event(LOG_INFO, "pod.running", LOG_BOOL("embedded_broker", pod->embedded_broker));
    while (!asked_to_end(pod, signals, pod->workers != NULL ? ADMIT_POLL_US : CLOCK_FOREVER)) {
        if (pod->pool == NULL || pool_can_commit(pod->pool))
            workers_note_healthy(pod->workers);
        else
            workers_note_outage(pod->workers);
        admit_builds(pod);
    }
    return EXIT_HOLDS;
}

// Returns 0, also when it was asked to end before it ran, or 2 when it cannot run as configured.
static int start(struct pod *pod, const sigset_t *signals)
{
    if (pod->cfg->n_workers > 0) {
        if (stream_writer_start(pod->cfg) && pod->cfg->stream.logs)
            workers_forward_logs(stream_append_log);
        pod->workers = session_pod_workers(pod->cfg);
        if (pod->workers == NULL)
            return asked_to_end(pod, signals, 0) ? EXIT_HOLDS : EXIT_CANNOT_RUN;
        pod->cfg = workers_config(pod->workers);
        pod->drain_ms = config_drain_ms(pod->cfg);
    }
    if (!start_console(pod))
        return EXIT_CANNOT_RUN;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct server_row server = {0};
    if (!wait_for_postgres(pod, signals, arena, &server) ||
        !wait_for_kafka(pod, signals))
        return pod->asked_to_end ? EXIT_HOLDS : EXIT_CANNOT_RUN;
    if (pod->cfg->pool.enabled)
        startup_hold(STARTUP_HOLD_US);
    poll_filter_start(pod->cfg);
    if (!start_rooms(pod))
        return EXIT_CANNOT_RUN;
    // This only logs, so the first step need not wait for Kafka to describe the topics.
    if (!pod->cfg->pod.development && !pod->embedded_broker) {
        startup_wait();
        look_at_durability(pod, &server, arena);
    }
    return EXIT_HOLDS;
}

static void watch_memory(const struct config *cfg)
{
    bool guarded = oom_guard_start(cfg->pod.oom_kill_percent);
    if (cgroup_memory_limit() > 0)
        log_event(LOG_INFO, "pod.memory_limit", LOG_INT("bytes", cgroup_memory_limit()),
                  LOG_INT("max_context_bytes", cfg->pool.max_context_bytes),
                  LOG_BOOL("kills_largest_child", guarded));
}

// Other commands may read a test's configuration, so only a pod refuses this option.
static bool may_skip_time(const struct config *cfg)
{
    for (size_t i = 0; i < cfg->n_handlers && !cfg->pod.development; i++)
        if (cfg->handlers[i].time_skipping) {
            say_error("remove the option, which is for tests under holdfast up",
                      "handler.%s.time_skipping needs pod.development", cfg->handlers[i].name);
            return false;
        }
    return true;
}

int pod_run(const struct config *cfg, bool started_by_up)
{
    if (!may_skip_time(cfg))
        return EXIT_CANNOT_RUN;
    log_set_level((enum log_level)cfg->log.level);
    log_set_pod(cfg->pod.name);
    seal_log_start(cfg);
    stop_point_pod(cfg->pod.name);
    if (*cfg->log.file != '\0' && !log_open(cfg->log.file)) {
        say_error("create its folder, or leave log.file empty for standard error",
                  "log.file = %s cannot be written", cfg->log.file);
        return EXIT_CANNOT_RUN;
    }
    sigset_t signals;
    block_signals(&signals);
    metric_set(METRIC_BUILD_INFO, LABELS(HOLDFAST_VERSION), 1);
    metric_set(METRIC_START_TIME, NO_LABELS, (double)clock_wall_us() / 1e6);
    log_event(LOG_INFO, "pod.starting", LOG_TEXT("version", HOLDFAST_VERSION),
              LOG_INT("pid", getpid()));
    for (const char *line = config_warnings(cfg); *line != '\0'; line = strchr(line, '\n') + 1) {
        const struct span warning = {line, strcspn(line, "\n")};
        log_event(LOG_WARN, "config.warning", LOG_SPAN("detail", warning));
    }

    struct pod pod = {.cfg = cfg, .drain_ms = config_drain_ms(cfg), .waiting = "starting"};
    pod.arena = arena_new();
    pod.started_by_up = started_by_up;
    lock_init(&pod.lock);
    trace_start(cfg->pod.name);
    watch_memory(cfg);
    int code = start(&pod, &signals);
    int64_t grace_end_us = 0;
    if (pod.pool != NULL || pod.outbox != NULL) {
        pod.auto_open = auto_open_start(pod.cfg, pod.broker);
        code = serve(&pod, &signals);
        grace_end_us = clock_deadline_us(cfg->pool.grace_ms * CLOCK_MS);
        // From here on a second signal has its default effect: the process ends, leases run out by
        // themselves.
        sigdelset(&signals, SIGHUP); // which is for the log file, and stays blocked
        pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
        ending_begin(pod.drain_ms * CLOCK_MS);
        stop_rooms(&pod, "the pod is shutting down");
        auto_open_stop(pod.auto_open);
    }
    poll_filter_stop();
    console_stop(pod.console);
    trace_stop();
    broker_health_stop(pod.health);
    broker_close(pod.broker);
    workers_stop(pod.workers, grace_end_us - clock_mono_us());
    oom_guard_stop();
    stream_writer_stop();
    lock_destroy(&pod.lock);
    arena_free(pod.arena);
    log_event(LOG_INFO, "pod.ended", LOG_INT("code", code));
    return code;
}
