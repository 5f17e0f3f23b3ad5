/* Finds the files that are installed with the program. Threads: main. */
#ifndef HOLDFAST_CLI_INSTALLATION_H
#define HOLDFAST_CLI_INSTALLATION_H

#include <limits.h>
#include <stdbool.h>

/* Resolves a path relative to the program's directory. False if it does not exist. */
bool installation_find(const char *relative, char ret[PATH_MAX]);
/* In a build with its own libraries, selects the bundled Kerberos plugin unless SASL_PATH is set.
 * It sets no variable, which applications would inherit. Call it before any thread starts. */
void installation_configure_libraries(void);

#endif
