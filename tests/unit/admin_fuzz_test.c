/* The targets of tests/fuzz that are about statements, over their corpus and its mutations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fuzz/replay.h"
#include "tests/fuzz/statement.h"

static void statement(void **state)
{
    (void)state;
    fuzz_replay("statement", fuzz_statement, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(statement)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
