// One act of a worker each, by hand, with the rights of a pod: how a worker that stands still, or
// behaves badly, speaks to PostgreSQL.
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

enum { ACT_US = 20 * 1000 * 1000, LOOK_US = 50 * 1000 };

struct sql_session *act_session(struct letter *l)
{
    struct sql_session *s = NULL;
    struct text error CLEANUP(text_free) = TEXT_EMPTY;
    if (!sql_session_open(l->drill->dsn_pod_direct.p, "holdfast drill", &s, &error))
        letter_unreached(l, "cannot connect with the pod role: %s", text_span(&error).p);
    return s;
}

const char *act_acquire(struct letter *l, const char *run, const char *owner, int64_t ttl_ms)
{
    return arena_printf(
        l->drill->arena,
        "select outcome || ' epoch ' || coalesce(epoch, 0) || case when takeover then ' takeover' "
        "else '' end from %s.acquire(p_owner => '%s', p_token => gen_random_uuid(), p_run_ids => "
        "array['%s']::uuid[], p_ttl_ms => %lld, p_handlers => null)",
        l->drill->iface, owner, run, (long long)ttl_ms);
}

const char *act_renew(struct letter *l, const char *run, const char *owner, int64_t epoch)
{
    return arena_printf(l->drill->arena,
                        "select outcome from %s.renew(p_run_ids => array['%s']::uuid[], p_owners "
                        "=> array['%s'], p_epochs => array[%lld]::bigint[], p_ttl_ms => 60000)",
                        l->drill->iface, run, owner, (long long)epoch);
}

const char *act_release(struct letter *l, const char *run, const char *owner, int64_t epoch)
{
    return arena_printf(l->drill->arena,
                        "select outcome from %s.release(p_run_ids => array['%s']::uuid[], "
                        "p_owners => array['%s'], p_epochs => array[%lld]::bigint[], p_graceful "
                        "=> true)",
                        l->drill->iface, run, owner, (long long)epoch);
}

const char *act_commit(struct letter *l, enum act_kind kind, const char *run, const char *owner,
                       int64_t epoch, int64_t revision, int n)
{
    const char *finish = kind == ACT_SUCCEED ? "'succeeded'"
                         : kind == ACT_FAIL  ? "'failed'"
                                             : "null";
    bool park = kind == ACT_PARK;
    char checkpoint[48] = "null";
    if (kind == ACT_SAVE)
        snprintf(checkpoint, sizeof checkpoint, "'{\"saved\": %d}'", n);
    return arena_printf(
        l->drill->arena,
        "select outcome from %s.commit_step(p_run_ids => array['%s']::uuid[], p_owners => array['%s'], "
        "p_epochs => array[%lld]::bigint[], p_revisions => array[%lld]::bigint[], p_commit_ids => "
        "array[gen_random_uuid()], p_digests => array[md5(random()::text)], p_checkpoints => "
        "array[%s]::jsonb[], p_finish => array[%s]::text[], p_outputs => array[%s]::jsonb[], "
        "p_release => array[%s], p_wait_mode => array[%s]::text[], p_wait_signal => "
        "array[null]::text[], p_wait_until => array[null]::timestamptz[], p_wait_ms => "
        "array[%s]::bigint[], p_retry_ms => array[null]::bigint[], p_i_item => '{}', "
        "p_i_operation_id => '{}', p_i_step => '{}', "
        "p_i_version => '{}', p_i_tool => '{}', p_i_digest => '{}', p_i_body => '{}', "
        "p_i_capability => '{}', p_i_declaration => '{}', p_i_external_key => '{}', "
        "p_i_after_settled => '{}', p_i_compensates => '{}', p_w_item => '{}', p_w_operation_id "
        "=> '{}', p_e_item => '{}', p_e_type => '{}', p_e_body => '{}', p_d_item => '{}', "
        "p_d_operation_id => '{}', p_s_item => '{}', p_s_signal_id => '{}')",
        l->drill->iface, run, owner, (long long)epoch, (long long)revision, checkpoint, finish,
        kind == ACT_SUCCEED || kind == ACT_FAIL ? "'{}'" : "null", park ? "true" : "false",
        park ? "'none'" : "null", park ? "3600000" : "null");
}

const char *act_cancel(struct letter *l, const char *task, const char *key)
{
    return arena_printf(
        l->drill->arena,
        "select outcome || coalesce(' ' || status, '') from %s.cancel(p_tenant => "
        "array['default'], p_task => array['%s'], p_key => array['%s'], p_own_key => array[true], "
        "p_digest => array[md5('%s')], p_source => array['drill'], p_by => array['holdfast "
        "drill'], p_run_id => array[null]::uuid[], p_reason => array['the drill'], p_record => "
        "array['{}']::jsonb[])",
        l->drill->iface, task, key, key);
}

static const char *said(const struct sql_session *s)
{
    const char *error = sql_session_error(s);
    return *error != '\0' ? error : sql_session_value(s, 0, 0);
}

bool act(struct letter *l, struct sql_session *s, const char *what, const char *sql,
         const char *wanted)
{
    int64_t end = clock_deadline_us(ACT_US);
    do // renew() skips a locked lease, and a pod then calls it again
        (void)sql_session_run(s, sql, ACT_US);
    while (strcmp(said(s), "busy") == 0 && clock_mono_us() < end && drill_nap(l->drill, LOOK_US));
    return letter_asserts(l, strcmp(said(s), wanted) == 0, what, wanted, said(s));
}

bool act_waits(struct letter *l, struct sql_session *s, const char *what)
{
    int64_t deadline = clock_deadline_us(ACT_US);
    while (clock_mono_us() < deadline) {
        if (sql_session_wait(s, 0) != SQL_BUSY)
            return letter_unreached(l, "%s: did not wait, answered \"%s\"", what, said(s));
        if (ask_number(l->drill, "select count(*) from pg_locks where pid = %d and not granted",
                       sql_session_pid(s)) > 0) {
            letter_step(l, "%s: waits for a lock", what);
            return true;
        }
        if (!drill_nap(l->drill, LOOK_US))
            break;
    }
    return letter_unreached(l, "%s: does not wait for a lock", what);
}

bool act_answers(struct letter *l, struct sql_session *s, const char *what, const char *wanted)
{
    if (sql_session_wait(s, ACT_US) == SQL_BUSY)
        return letter_asserts(l, false, what, wanted, "no response in 20 s");
    bool holds = *sql_session_error(s) == '\0' ? strcmp(said(s), wanted) == 0
                                               : strstr(said(s), wanted) != NULL;
    return letter_asserts(l, holds, what, wanted, said(s));
}
