/* Errors that the server itself reports (HOLDFAST_TEST_DSN): which of them the data explains, and
 * which say that somebody has changed the schema. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>
#include <libpq-fe.h>

#include "db/db.h"

struct execute_in {
    struct span statement;
};
struct execute_row {
    int64_t n;
};
static const struct db_param params[] = {DB_SCALAR(struct execute_in, statement)};
static const struct db_column columns[] = {DB_COLUMN(struct execute_row, n)};
static const struct db_call execute = DB_CALL("execute", params, columns, 0);

static const char changed[] =
    "create schema %s; set search_path = %s;"
    "create table others (b int primary key); insert into others values (1);"
    "create table changed (a int check (a > 0), b int not null references others);"
    "create table by_time (a int) partition by range (a);"
    "create function execute(p_statement text) returns table(n bigint) language plpgsql set "
    "search_path = %s as $$ begin execute p_statement; return query select 1::bigint; end $$";

static void what_no_data_explains_is_drift(void **state)
{
    static const struct {
        const char *statement;
        enum outcome outcome;
    } rows[] = {
        {"select no_such from others", OUTCOME_DB_DRIFT},
        {"select (select 1 from pg_class)", OUTCOME_DB_DRIFT},              /* a broken promise */
        {"insert into changed (a) values (1)", OUTCOME_DB_DRIFT},           /* a new column */
        {"insert into changed (a, b) values (1, 7)", OUTCOME_DB_DRIFT},     /* no such row */
        {"insert into by_time values (1)", OUTCOME_DB_DRIFT},               /* no partition */
        {"insert into changed (a, b) values (-1, 1)", OUTCOME_ITEM_ERROR},  /* a check */
        {"insert into changed (a, b) values ('x', 1)", OUTCOME_ITEM_ERROR}, /* no number */
    };
    const struct db_options *options = *state;
    struct db *db = db_new(options);
    struct arena *arena = arena_new();
    assert_int_equal(db_connect(db), OUTCOME_OK);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct execute_in in = {span_of(rows[i].statement)};
        struct execute_row *none;
        size_t n;
        enum outcome o = db_call(db, &execute, &in, NULL, arena, &none, &n);
        if (o != rows[i].outcome)
            fail_msg("%s became %s: %s", rows[i].statement, outcome_word(o), db_error(db)->message);
    }
    arena_free(arena);
    db_free(db);
}

/* A plan of this session may be out of date: a new one is made, once; then it is the function. */
static void a_new_session_is_tried_once(void **state)
{
    const struct db_options *options = *state;
    struct db *db = db_new(options);
    struct arena *arena = arena_new();
    struct execute_in in = {SPAN_LIT("insert into changed (a, b) values (now(), 1)")};
    struct execute_row *none;
    size_t n;
    assert_int_equal(db_connect(db), OUTCOME_OK);
    assert_int_equal(db_call(db, &execute, &in, NULL, arena, &none, &n), OUTCOME_DB_RETRY);
    assert_false(db_is_connected(db));
    assert_int_equal(db_connect(db), OUTCOME_OK);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(db_call(db, &execute, &in, NULL, arena, &none, &n), OUTCOME_DB_DRIFT);
        assert_true(db_is_connected(db));
    }
    arena_free(arena);
    db_free(db);
}

int main(void)
{
    const char *dsn = getenv("HOLDFAST_TEST_DSN");
    if (dsn == NULL || *dsn == '\0') {
        fprintf(stderr, "skipped: HOLDFAST_TEST_DSN names no PostgreSQL\n");
        return 77;
    }
    char schema[64], text[2048];
    snprintf(schema, sizeof(schema), "drift_%d", (int)getpid());
    PGconn *admin = PQconnectdb(dsn);
    snprintf(text, sizeof(text), changed, schema, schema, schema);
    PGresult *made = PQexec(admin, text);
    CHECK(PQresultStatus(made) == PGRES_COMMAND_OK);
    PQclear(made);
    struct db_options options = {.dsn = dsn,
                                 .schema = schema,
                                 .iface = schema,
                                 .name = "holdfast test",
                                 .connect_timeout_ms = 10000,
                                 .call_timeout_ms = 10000};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(what_no_data_explains_is_drift, &options),
        cmocka_unit_test_prestate(a_new_session_is_tried_once, &options),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    snprintf(text, sizeof(text), "drop schema %s cascade", schema);
    PQclear(PQexec(admin, text));
    PQfinish(admin);
    return failed;
}
