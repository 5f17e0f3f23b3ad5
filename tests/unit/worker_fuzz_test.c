/* The targets of tests/fuzz that are about worker messages, over their corpus and its mutations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fuzz/replay.h"
#include "tests/fuzz/worker.h"

static void worker(void **state)
{
    (void)state;
    fuzz_replay("worker", fuzz_worker, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(worker)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
