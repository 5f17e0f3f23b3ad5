/* Checks the option values that loading a configuration does not interpret. */
#ifndef HOLDFAST_CLI_COMMANDS_INSTALLATION_CONFIG_VALUES_H
#define HOLDFAST_CLI_COMMANDS_INSTALLATION_CONFIG_VALUES_H

#include "config/config.h"

/* Prints each invalid JSON value or time zone, and returns whether there was none. */
MUST_CHECK bool config_values_hold(const struct config *cfg);

#endif
