// A statement is refused, or has rows that are objects on increasing lines.
#ifndef HOLDFAST_TESTS_FUZZ_STATEMENT_H
#define HOLDFAST_TESTS_FUZZ_STATEMENT_H

#include "admin/statement_int.h"

static inline void fuzz_statement(struct span bytes, struct arena *arena)
{
    const struct span columns[] = {SPAN_LIT("key")};
    struct statement s;
    if (span_is_null(bytes) || statement_read(bytes, columns, 1, arena, &s) != NULL)
        return;
    for (size_t i = 0; i < s.n; i++) {
        const struct json_value *again;
        struct json_error problem;
        CHECK(json_is(s.rows[i].value, JSON_OBJECT));
        CHECK(json_parse(json_write(s.rows[i].value, arena), NULL, arena, &again, &problem));
        CHECK(s.rows[i].line >= (i > 0 ? s.rows[i - 1].line : 1));
        CHECK(statement_text(statement_cell(s.rows[i].value, columns[0]), arena).p != NULL);
    }
}

#endif
