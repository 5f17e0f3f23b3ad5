/* The syntax of list options. Commas and line breaks separate items, and so does a space that
 * cannot be part of one. A list with commas is not rewritten, because pods compare its text.
 * A continued line of a file arrives here as a space. */
#include <string.h>

#include "config/config_int.h"

#define WHITE_SPACE " \t\r\n"

enum items {
    WORDS,    /* the option's reader also splits at spaces */
    QUOTED,   /* an item with a space is in quotes, and only stored calls are split at spaces */
    NAMES,    /* names or name=value pairs, without spaces in either */
    POINTERS, /* each begins with a slash */
    PHRASES,
};

/* The lists of [api] have quoted items, and console/api/access_list.c splits them. */
static const struct list {
    const char *section, *name;
    enum items items;
} lists[] = {
    {"handler", "env", WORDS},
    {"handler", "mask", POINTERS},
    {"handler", "tenants", NAMES},
    {"ingest", "control_tenants", NAMES},
    {"ingest", "dedup_topics", NAMES},
    {"ingest", "tenants", NAMES},
    {"privacy", "mask", POINTERS},
    {"publish", "topics", WORDS},
    {"results", "handler_topics", WORDS},
    {"results", "include", NAMES},
    {"results", "tenant_topics", WORDS},
    {"schema_registry", "headers", PHRASES},
    {"schema_registry", "oauth_scope", WORDS},
    {"schema_registry", "url", NAMES},
    {"source", "allowed_tenants", NAMES},
    {"source", "filter_values", PHRASES},
    {"source", "labels_from", NAMES},
    {"tool", "env", WORDS},
    {"tool", "final_errors", QUOTED},
    {"tool", "mask", POINTERS},
    {"tool", "oauth_scope", WORDS},
    {"tool", "result_headers", WORDS},
    {"tool", "state_failed", QUOTED},
    {"tool", "state_succeeded", QUOTED},
    {"tool", "tenants", NAMES},
    {"topics", "settings", WORDS},
    {"worker", "env", WORDS},
    {"worker", "token", PHRASES},
};

static const struct list *find(const struct option *o)
{
    for (size_t i = 0; o != NULL && i < COUNT_OF(lists); i++)
        if (strcmp(lists[i].name, o->name) == 0 && strcmp(lists[i].section, o->section) == 0)
            return &lists[i];
    return NULL;
}

bool config_lists_phrases(const struct option *o)
{
    const struct list *list = find(o);
    return list != NULL && list->items == PHRASES;
}

bool config_lists_quoted(const struct option *o)
{
    const struct list *list = find(o);
    return list != NULL && list->items == QUOTED;
}

/* Whether the `n` bytes of white space at `gap`, which follow other text, stand for a comma. */
static bool separates(enum items items, const char *gap, size_t n)
{
    char before = gap[-1], after = gap[n];
    if (items == WORDS || items == QUOTED || before == ',' || after == ',' || after == '\0')
        return false;
    if (items == NAMES)
        return before != '=' && after != '=';
    return memchr(gap, '\n', n) != NULL || (items == POINTERS && after == '/');
}

void config_normalize_list(const struct option *o, char *value)
{
    const struct list *list = find(o);
    for (char *at = value; list != NULL && *(at += strcspn(at, WHITE_SPACE)) != '\0';) {
        size_t n = strspn(at, WHITE_SPACE);
        bool comma = at > value && separates(list->items, at, n);
        if (list->items == WORDS || list->items == QUOTED || strspn(at, " \t") < n)
            memset(at, ' ', n);
        if (comma)
            *at = ',';
        at += n;
    }
}
