// A statement is refused, or has rows with valid cells on increasing lines.
#ifndef HOLDFAST_TESTS_FUZZ_STATEMENT_H
#define HOLDFAST_TESTS_FUZZ_STATEMENT_H

#include "admin/statements/statement_int.h"
#include "base/unescape.h"

static inline void fuzz_statement(struct span bytes, struct arena *arena)
{
    const struct span columns[] = {SPAN_LIT("key")};
    struct statement s;
    if (span_is_null(bytes) || statement_read(bytes, columns, 1, arena, &s) != NULL)
        return;
    struct statement_column *key = statement_column(&s, columns[0], arena);
    for (size_t i = 0; i < s.n; i++) {
        const struct json_value *cell = statement_cell(&s, &s.rows[i], key, arena), *again;
        struct json_error problem;
        CHECK(cell == NULL || json_parse(json_write(cell, arena), NULL, arena, &again, &problem));
        CHECK(s.rows[i].line >= (i > 0 ? s.rows[i - 1].line : 1));
        const char *damage = statement_copy_damage(&s, &s.rows[i], key, USE_ID, arena);
        CHECK(damage != NULL || statement_damage(statement_text(cell, arena)) == NULL);
        for (enum escape kind = 0; kind < ESCAPE_KINDS; kind++) {
            struct text inner CLEANUP(text_free) = TEXT_EMPTY;
            if (!unescape(s.rows[i].text, kind, &inner))
                continue;
            CHECK(inner.n < s.rows[i].text.n);
            (void)statement_normalize(text_span(&inner), UNICODE_PLAIN, arena);
        }
    }
}

#endif
