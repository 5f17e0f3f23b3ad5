// Reads paged replies of admin/ in bounded memory. Threads: main. Errors are printed here.
#ifndef HOLDFAST_CLI_COMMANDS_PAGER_H
#define HOLDFAST_CLI_COMMANDS_PAGER_H

#include "cli/session.h"

// Has a connection and an arena of its own. The arena is reset for each page.
struct pager {
    struct admin admin;
    struct text cursor;
};

// Borrows the configuration and the actor of `a`.
struct pager pager_open(const struct admin *a);
void pager_close(struct pager *p);
// `query` with the limit and cursor of the next page. Frees the previous page.
const struct json_value *pager_query(struct pager *p, const struct json_value *query, long left);
// Returns whether `page` has a next one.
bool pager_advance(struct pager *p, const struct json_value *page);

typedef struct admin_reply pager_source(struct admin *a, const struct json_value *query);
typedef void pager_printer(const struct invocation *inv, const struct json_value *item, long index);

// Prints up to --limit items, as JSON Lines with --json. Standard error says if there are more, or
// gets `if_empty`. Returns the exit code.
int pager_list(const struct invocation *inv, const struct admin *a, pager_source *source,
               const struct json_value *filter, pager_printer *print, const char *if_empty);
// The same for a source that lists the oldest items first.
int pager_list_oldest(const struct invocation *inv, const struct admin *a, pager_source *source,
                      const struct json_value *filter, pager_printer *print, const char *if_empty);
// The same for a source whose order has no meaning.
int pager_list_unordered(const struct invocation *inv, const struct admin *a, pager_source *source,
                         const struct json_value *filter, pager_printer *print,
                         const char *if_empty);

#endif
