// Shared by the checks of holdfast doctor. Everything lives in the admin's arena.
// Thread: that of the admin.
#ifndef HOLDFAST_ADMIN_DOCTOR_INT_H
#define HOLDFAST_ADMIN_DOCTOR_INT_H

#include <stdarg.h>

#include "admin/admin_int.h"
#include "admin/durability.h"

enum verdict { VERDICT_OK, VERDICT_WARN, VERDICT_FAIL };
static const char *const verdict_words[] = {"ok", "warn", "fail"};

struct doctor {
    const struct config *cfg;
    struct admin *admin;
    struct arena *arena;
    struct json_builder *b;
    struct json_node *checks;
    size_t failed, warned;
    const char *kafka_error; // why the kafka.* options were refused
    int32_t shards;          // 0: the database did not say
    int64_t request_keep_ms;
    bool undeclared_pooler;
    bool relay_has_started; // since PostgreSQL did, so the pods can use transactions
    bool cannot_test_writes;
    enum verdict outage; // a warning by default: a failure could block the deploy that ends it
};

// `fix` NULL: nothing to do.
PRINTF_LIKE(5, 6)
static inline void found(struct doctor *d, enum verdict verdict, const char *check, const char *fix,
                         const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const char *says = arena_vprintf(d->arena, format, args);
    va_end(args);
    d->failed += verdict == VERDICT_FAIL;
    d->warned += verdict == VERDICT_WARN;
    struct json_node *o = json_new_object(d->b);
    json_put_text(d->b, o, "check", span_of(check));
    json_put_text(d->b, o, "result", span_of(verdict_words[verdict]));
    json_put_text(d->b, o, "says", span_of(says));
    json_put_text(d->b, o, "fix", span_of(fix));
    json_push(d->b, d->checks, o);
    admin_emit(d->admin, d->b, o, SPAN_NULL);
}

// `holds` or else the finding.
static inline void must(struct doctor *d, bool holds, enum verdict otherwise, const char *check,
                        const char *says_ok, const char *says_wrong, const char *fix)
{
    found(d, holds ? VERDICT_OK : otherwise, check, fix, "%s", holds ? says_ok : says_wrong);
}

// What hurts only outside development.
static inline enum verdict in_production(const struct doctor *d)
{
    return d->cfg->pod.development ? VERDICT_WARN : VERDICT_FAIL;
}

static inline void found_durability(struct doctor *d, const struct durability *durable)
{
    enum verdict verdict = durable->holds ? VERDICT_OK : in_production(d);
    found(d, durable->unknown ? VERDICT_WARN : verdict, durable->check, durable->fix, "%s",
          durable->says);
}

// Each adds its checks to `d`. check_kafka() uses what check_postgres() has stored there.
void check_postgres(struct doctor *d);
void check_programs(struct doctor *d);
void check_redis(struct doctor *d);
void check_kafka(struct doctor *d);

#endif
