/* libFuzzer's entry. HOLDFAST_FUZZ_TARGET names the target; see scripts/fuzz. */
#include <stdio.h>

#include "tests/fuzz/answers.h"
#include "tests/fuzz/avro.h"
#include "tests/fuzz/config.h"
#include "tests/fuzz/mcp.h"
#include "tests/fuzz/plan.h"
#include "tests/fuzz/request.h"
#include "tests/fuzz/server.h"
#include "tests/fuzz/statement.h"
#include "tests/fuzz/targets.h"
#include "tests/fuzz/worker.h"

int LLVMFuzzerInitialize(int *argc, char ***argv);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct {
    const char *name;
    fuzz_target *run;
} outside[] = {
    {"mcp", fuzz_mcp},       {"http", fuzz_http},
    {"query", fuzz_query},   {"completion", fuzz_completion},
    {"plan", fuzz_plan},     {"config", fuzz_config},
    {"server", fuzz_server}, {"request", fuzz_request},
    {"worker", fuzz_worker}, {"statement", fuzz_statement}, {"avro", fuzz_avro},
};

static fuzz_target *target;
static struct arena *arena;

/* Without a target: the names, a line each. */
int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    (void)argc, (void)argv;
    const char *name = getenv("HOLDFAST_FUZZ_TARGET");
    for (size_t i = 0; i < COUNT_OF(fuzz_targets); i++) {
        if (name == NULL)
            puts(fuzz_targets[i].name);
        else if (strcmp(fuzz_targets[i].name, name) == 0)
            target = fuzz_targets[i].run;
    }
    for (size_t i = 0; i < COUNT_OF(outside); i++) {
        if (name == NULL)
            puts(outside[i].name);
        else if (strcmp(outside[i].name, name) == 0)
            target = outside[i].run;
    }
    if (target == NULL) {
        if (name != NULL)
            fputs("HOLDFAST_FUZZ_TARGET names no target\n", stderr);
        exit(name == NULL ? 0 : 2);
    }
    arena = arena_new();
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    target((struct span){(const char *)data, size}, arena);
    arena_reset(arena);
    return 0;
}
