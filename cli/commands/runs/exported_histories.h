// Reads the histories that `holdfast replay --export` has written.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_EXPORTED_HISTORIES_H
#define HOLDFAST_CLI_COMMANDS_RUNS_EXPORTED_HISTORIES_H

#include "admin/histories.h"

// Visits each FOLDER/*.json, which may have up to 256 MiB. False: the visitor stopped, or an error
// has been printed. A folder without such a file is an error.
MUST_CHECK bool exported_histories_visit(const char *folder, history_visitor *visit, void *opaque);

#endif
