#include "cli/commands/pager.h"

#include <limits.h>

#include "admin/value.h"

enum { DEFAULT_LIMIT = 50, PAGE = 1000 };

struct pager pager_open(const struct admin *a)
{
    return (struct pager){.admin = {.cfg = a->cfg, .arena = arena_new(), .actor = a->actor}};
}

void pager_close(struct pager *p)
{
    admin_close(&p->admin);
    text_free(&p->cursor);
}

const struct json_value *pager_query(struct pager *p, const struct json_value *query, long left)
{
    arena_reset(p->admin.arena);
    query = value_with_integer(p->admin.arena, query, "limit", left < PAGE ? left : PAGE);
    return value_with_text(p->admin.arena, query, "cursor",
                           p->cursor.n > 0 ? text_span(&p->cursor) : SPAN_NULL);
}

bool pager_advance(struct pager *p, const struct json_value *page)
{
    text_reset(&p->cursor);
    text_add_str(&p->cursor, field_text(page, "next_cursor"));
    return p->cursor.n > 0;
}

static int list(const struct invocation *inv, const struct admin *a, const char *first,
                pager_source *source, const struct json_value *filter, pager_printer *print,
                const char *if_empty)
{
    long limit = DEFAULT_LIMIT, shown = 0;
    if (!invocation_integer(inv, "limit", 1, INT_MAX, &limit))
        return EXIT_CANNOT_RUN;
    struct pager pager CLEANUP(pager_close) = pager_open(a);
    pager.admin.any_server = true;
    bool more = true;
    while (more && shown < limit) {
        struct admin_reply page = source(&pager.admin, pager_query(&pager, filter, limit - shown));
        if (page.error != NULL)
            return session_finish(inv, page, NULL);
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);
             shown++) {
            if (invocation_flag(inv, "json"))
                session_print_item(NULL, it.value, SPAN_NULL);
            else
                print(inv, it.value, shown);
        }
        more = pager_advance(&pager, page.value);
    }
    (void)fflush(stdout);
    if (more)
        (void)fprintf(stderr, "showing the %s %ld; raise --limit for more\n", first, shown);
    else if (shown == 0)
        (void)fprintf(stderr, "%s\n", if_empty);
    return EXIT_HOLDS;
}

int pager_list(const struct invocation *inv, const struct admin *a, pager_source *source,
               const struct json_value *filter, pager_printer *print, const char *if_empty)
{
    return list(inv, a, "newest", source, filter, print, if_empty);
}

int pager_list_oldest(const struct invocation *inv, const struct admin *a, pager_source *source,
                      const struct json_value *filter, pager_printer *print, const char *if_empty)
{
    return list(inv, a, "oldest", source, filter, print, if_empty);
}

int pager_list_unordered(const struct invocation *inv, const struct admin *a, pager_source *source,
                         const struct json_value *filter, pager_printer *print,
                         const char *if_empty)
{
    return list(inv, a, "first", source, filter, print, if_empty);
}
