// The help on configuration options. Threads: any.
#ifndef HOLDFAST_CONFIG_DOCUMENT_H
#define HOLDFAST_CONFIG_DOCUMENT_H

#include "config/config.h"

// Appends the options that most installations need, in the syntax of a configuration file.
void config_print_common(struct text *t);

#endif
