#ifndef HOLDFAST_TESTS_FUZZ_PLAN_H
#define HOLDFAST_TESTS_FUZZ_PLAN_H

/* A run's input as a plan. What must hold for any bytes: it is refused in words, with a place, or
 * it can be evaluated, and what it then registers is well formed. tests/unit/pool_fuzz_test.c
 * replays the corpus. */

#include <string.h>

#include "pool/handlers/plan.h"
#include "schemas/codec/json.h"

/* The input, and behind a zero byte the run's operations. */
static inline void fuzz_plan(struct span bytes, struct arena *arena)
{
    const struct span names[] = {SPAN_LIT("pay"), SPAN_LIT("mail")};
    const struct plan_tool tools[] = {
        {.name = SPAN_LIT("pay"), .capability = SPAN_LIT("none"), .declaration = SPAN_LIT("{}")},
        {.name = SPAN_LIT("mail"), .capability = SPAN_LIT("query"), .declaration = SPAN_LIT("{}")}};
    const struct plan_names known = {names, 2};
    struct plan_fault fault = {SPAN_NULL, SPAN_NULL};
    struct plan_decision d;
    const struct json_value *v;
    struct json_error error;
    const char *zero = bytes.n > 0 ? memchr(bytes.p, 0, bytes.n) : NULL;
    size_t input_n = zero == NULL ? bytes.n : (size_t)(zero - bytes.p);
    struct span input = arena_dup(arena, (struct span){bytes.p, input_n});
    if (!json_parse(input, NULL, arena, &v, &error))
        return; /* the door before it */
    if (!plan_check(input, &known, arena, &fault)) {
        CHECK(fault.what.n > 0 && !span_is_null(fault.place));
        return;
    }
    struct plan_run run = {.tenant = SPAN_LIT("default"), .input = input, .operations = SPAN_NULL};
    plan_evaluate(&run, tools, 2, arena, &d);
    for (size_t i = 0; d.next == PLAN_WAIT && i < d.intent_n; i++)
        CHECK(d.intents[i].operation_id.n > 0 && d.intents[i].digest.n == 71 &&
              d.intents[i].version > 0 && json_parse(d.intents[i].body, NULL, arena, &v, &error));
    CHECK(d.next != PLAN_WAIT || d.wait_n > 0);
    CHECK(d.next == PLAN_WAIT || json_parse(d.result, NULL, arena, &v, &error));
    if (zero == NULL)
        return;
    run.operations = arena_dup(arena, (struct span){zero + 1, bytes.n - input_n - 1});
    if (json_parse(run.operations, NULL, arena, &v, &error) && json_is(v, JSON_ARRAY))
        plan_evaluate(&run, tools, 2, arena, &d);
}

#endif
