// Checks of the programs and libraries that a pod starts or loads.
#include "admin/installation/doctor_int.h"

#include "admin/programs.h"
#include "base/shell.h"
#include "worker/library.h"

static void check_program(struct doctor *d, const char *section, const char *name,
                          const char *command)
{
    const char *missing = program_missing(shell_command(command, d->arena), d->arena);
    if (missing != NULL)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "%s.%s.command", section, name),
              "install the program or correct the command; run doctor where the pods run",
              "%s does not exist or is not executable", missing);
}

/* `error` is the result of loading it. */
static void check_library(struct doctor *d, const char *section, const char *name,
                          const char *error)
{
    if (error != NULL)
        found(d, VERDICT_FAIL, arena_printf(d->arena, "%s.%s.library", section, name),
              "install the library or correct its path; run doctor where the pods run",
              "no pod can start: %s", error);
}

void check_programs(struct doctor *d)
{
    const struct config *cfg = d->cfg;
    struct library unused;
    for (size_t i = 0; i < cfg->n_workers; i++)
        check_program(d, "worker", cfg->workers[i].name, cfg->workers[i].command);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        check_program(d, "handler", cfg->handlers[i].name, cfg->handlers[i].command);
    for (size_t i = 0; i < cfg->n_handlers && cfg->pool.enabled; i++)
        if (cfg->handlers[i].kind == HANDLER_PLUGIN)
            check_library(d, "handler", cfg->handlers[i].name,
                          library_load(cfg->handlers[i].library, &unused));
    for (size_t i = 0; i < cfg->n_workers; i++)
        if (cfg->workers[i].library[0] != '\0')
            check_library(d, "worker", cfg->workers[i].name,
                          library_load_worker(cfg->workers[i].library, &unused));
    for (size_t i = 0; i < cfg->n_tools; i++)
        check_program(d, "tool", cfg->tools[i].name, cfg->tools[i].command);
}
