/* results.include: the additions to result events. */
#include <string.h>
#include <strings.h>

#include "config/config_int.h"

#define HEADER_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:/-"

enum { MAX_ITEMS = 64, MAX_HEADER_NAME = 100, MAX_LABEL_NAME = 320 };

/* The rest of an item that starts with `kind`, and otherwise the null span. */
static struct span name_in(struct span item, const char *kind)
{
    size_t n = strlen(kind);
    return span_starts_with(item, span_of(kind)) ? (struct span){item.p + n, item.n - n}
                                                 : SPAN_NULL;
}

static bool same_header(struct span a, struct span b)
{
    return a.n == b.n && a.n > 0 && strncasecmp(a.p, b.p, a.n) == 0;
}

bool config_includes_details(const struct config *cfg)
{
    return cfg->results.include[0] != '\0';
}

bool config_includes_label(const struct config *cfg, struct span name)
{
    struct span item;
    for (const char *list = cfg->results.include; config_next_item(&list, &item);)
        if (span_eq_text(item, "label:*") || (name.n > 0 && span_eq(name_in(item, "label:"), name)))
            return true;
    return false;
}

bool config_includes_header(const struct config *cfg, struct span name)
{
    struct span item;
    for (const char *list = cfg->results.include; config_next_item(&list, &item);)
        if (same_header(name_in(item, "header:"), name))
            return true;
    return false;
}

/* A producer must not be able to override a header that consumers or the relay trust. */
static bool is_own_header(struct span name)
{
    static const char *const names[] = {"content-type", "run_id",      "handler",   "epoch",
                                        "revision",     "traceparent", "tracestate"};
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (same_header(name, span_of(names[i])))
            return true;
    return strncasecmp(name.p, "ce_", 3) == 0 || strncasecmp(name.p, "holdfast-", 9) == 0;
}

static const char *problem_of(struct span item)
{
    struct span label = name_in(item, "label:");
    struct span header = name_in(item, "header:");
    if (span_eq_text(item, "details") || (label.n > 0 && label.n <= MAX_LABEL_NAME))
        return NULL;
    if (span_is_null(header))
        return "is not details, label:NAME or header:NAME";
    if (header.n == 0 || header.n > MAX_HEADER_NAME ||
        strspn(header.p, HEADER_CHARACTERS) < header.n)
        return "must name a header of 1 to 100 characters out of A-Z a-z 0-9 _ . : / -";
    return is_own_header(header) ? "names a header that holdfast sets itself" : NULL;
}

void config_check_include(struct loading *l)
{
    const char *place = config_place(l->cfg, "results", "include");
    struct span item;
    size_t n = 0;
    for (const char *list = l->cfg->results.include; config_next_item(&list, &item);) {
        if (++n > MAX_ITEMS) {
            config_error(l, place, "results.include has more than %d items", MAX_ITEMS);
            return;
        }
        const char *problem = problem_of(item);
        if (problem != NULL)
            config_error(l, place, "results.include: \"%.*s\" %s", SPAN_ARG(item), problem);
    }
}
