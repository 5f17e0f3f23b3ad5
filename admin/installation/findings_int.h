// The findings of a status: the one list that `holdfast status` and the console's overview show.
// Their fields are those of Finding in console/api/openapi.json. Everything lives in the admin's
// arena. Threads: as struct admin.
#ifndef HOLDFAST_ADMIN_INSTALLATION_FINDINGS_INT_H
#define HOLDFAST_ADMIN_INSTALLATION_FINDINGS_INT_H

#include "admin/query_int.h"

enum severity { SEVERITY_ERROR, SEVERITY_WARNING, SEVERITY_NOTE, SEVERITIES };

// Null and empty fields are left out.
struct finding {
    enum severity severity;
    const char *kind, *message;
    const char *cause, *since, *advice, *command, *output;
    const char *handler, *tool, *group;
    const struct json_value *handlers; // instead of `handler`
    const struct json_value *example, *deploy;
};

struct findings {
    struct admin *admin;
    struct arena *arena;
    const struct json_value *status, *facts; // see finding_facts.sql
    struct json_builder *b;
    struct json_node *by_severity[SEVERITIES];
};

void findings_add(struct findings *all, struct finding finding);
// "1 run" or "2 runs".
const char *findings_count(const struct findings *all, int64_t n, const char *noun);
// The time that many seconds before the status.
const char *findings_time_ago(const struct findings *all, const struct json_value *seconds);
// Adds the runs and calls that fail or are slow.
void findings_of_work(struct findings *all);

// Replaces the field "facts" by "findings". A source that cannot be read does not fail the status.
const struct json_value *status_with_findings(struct admin *a, const struct json_value *status);

static inline int64_t value_integer(const struct json_value *object, const char *key)
{
    return (int64_t)json_number(json_get(object, key));
}

#endif
