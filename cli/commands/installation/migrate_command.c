// holdfast migrate: installs, upgrades, prints and checks the SQL.
#include "cli/commands.h"
#include "cli/session.h"
#include "db/migrate.h"

static int report(const struct invocation *inv, enum outcome outcome, const struct text *lines,
                  const char *fix)
{
    if (invocation_flag(inv, "json")) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct json_builder *b = json_builder_new(arena);
        struct json_node *root = json_new_object(b);
        json_put_text(b, root, "outcome", span_of(outcome_word(outcome)));
        json_put_integer(b, root, "version", migrate_version());
        json_put_text(b, root, "digest", span_of(migrate_digest()));
        json_put_text(b, root, "report", text_span(lines));
        session_print_json(b, root);
    } else {
        fwrite(lines->p, 1, lines->n, outcome == OUTCOME_OK ? stdout : stderr);
    }
    if (outcome == OUTCOME_OK)
        return EXIT_HOLDS;
    if (fix != NULL) {
        say_error(fix, "%s", outcome_sentence(outcome));
        return EXIT_CANNOT_RUN;
    }
    if (outcome == OUTCOME_DB_RETRY) {
        say_error("remove the reported cause, then run it again: it is safe to repeat",
                  "the migration did not finish");
        return EXIT_CANNOT_RUN;
    }
    switch (outcome_class(outcome)) {
    case CLASS_RETRY:
    case CLASS_UNKNOWN:
        say_error("check postgres.dsn, then run it again: it is safe to repeat", "%s",
                  outcome_sentence(outcome));
        return EXIT_CANNOT_RUN;
    case CLASS_BUG:
        say_error("use a login that may create schemas, and that has the owner role if it exists",
                  "%s", outcome_sentence(outcome));
        return EXIT_CANNOT_RUN;
    case CLASS_DONE:
    case CLASS_REFUSED:
        break;
    }
    return EXIT_HOLDS_NOT;
}

// The first migration stores the mode, so a later edit of the configuration does not change it.
static void warn_of_failover_mode(const struct config *cfg)
{
    if (cfg->failover.mode == FAILOVER_STORAGE || cfg->failover.auto_open || cfg->pod.development)
        return;
    const char *fix = cfg->failover.mode == FAILOVER_STRICT
                          ? "set failover.auto_open = true; see docs/operations/failover.md"
                          : "with synchronous replication, run holdfast failover mode storage (or "
                            "strict) and set failover.mode to match; see "
                            "docs/operations/failover.md";
    say_error(fix,
              "warning: the new installation has the failover mode %s: after a standby is "
              "promoted, all work stops until an operator opens the gate",
              session_failover_word(cfg));
}

int command_migrate(struct invocation *inv)
{
    long shards = 0; // what is there, or the default
    if (!invocation_integer(inv, "shards", 1, 256, &shards))
        return EXIT_CANNOT_RUN;
    bool print = invocation_flag(inv, "print");
    struct config *cfg CLEANUP(config_drop) =
        session_config(inv, print ? 0 : CONFIG_NEEDS_POSTGRES);
    if (cfg == NULL)
        return EXIT_CANNOT_RUN;
    const char *fix = NULL;
    bool is_new = false;
    struct migrate_options options = {
        .dsn = cfg->postgres.dsn,
        .schema = cfg->postgres.schema,
        .role_prefix = cfg->postgres.role_prefix,
        .mode = session_failover_word(cfg),
        .claims_wait_for_relay = session_claims_wait(cfg),
        .omits_started = !cfg->results.started,
        .shards = (int)shards,
        .accept_changes = invocation_flag(inv, "accept-changes"),
        .ret_fix = &fix,
        .ret_new = &is_new,
    };
    struct text lines CLEANUP(text_free) = TEXT_EMPTY;
    if (print) {
        enum outcome outcome = migrate_print(&options, &lines);
        if (outcome != OUTCOME_OK)
            return report(inv, outcome, &lines, NULL);
        fwrite(lines.p, 1, lines.n, stdout);
        return EXIT_HOLDS;
    }
    bool check = invocation_flag(inv, "check");
    enum outcome outcome = check ? migrate_check(&options, &lines) : migrate_run(&options, &lines);
    int status = report(inv, outcome, &lines, fix);
    if (is_new) {
        fflush(stdout); // so that the warning comes last in a log of both streams
        warn_of_failover_mode(cfg);
    }
    return status;
}
