/* The targets of tests/fuzz that are about what remotes say, over their corpus and its mutations.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fuzz/answers.h"
#include "tests/fuzz/mcp.h"
#include "tests/fuzz/replay.h"
#include "tests/fuzz/request.h"
#include "tests/fuzz/server.h"

static void http(void **state)
{
    (void)state;
    fuzz_replay("http", fuzz_http, 2000);
    fuzz_replay("request", fuzz_request, 2000);
}

static void query(void **state)
{
    (void)state;
    fuzz_replay("query", fuzz_query, 2000);
}

static void completion(void **state)
{
    (void)state;
    fuzz_replay("completion", fuzz_completion, 2000);
}

static void mcp(void **state)
{
    (void)state;
    fuzz_replay("mcp", fuzz_mcp, 2000);
}

static void server(void **state)
{
    (void)state;
    fuzz_replay("server", fuzz_server, 50);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(http), cmocka_unit_test(query),
                                       cmocka_unit_test(completion), cmocka_unit_test(mcp),
                                       cmocka_unit_test(server)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
