// Versioned defaults. Code asks for a setting of defaults.tbl.h, never for a version. Any thread.
#ifndef HOLDFAST_CONFIG_DEFAULTS_H
#define HOLDFAST_CONFIG_DEFAULTS_H

#include <stdbool.h>

#include "base/span.h"

// A column of the table. The first applies to a program that names no version.
enum config_defaults { DEFAULTS_UNSET };

enum defaults_setting {
#define SETTING(name, ...) SETTING_##name,
#include "config/defaults.tbl.h"
#undef SETTING
};

bool defaults_have(enum config_defaults defaults, enum defaults_setting setting);

// The version as users write it, in static storage.
struct span config_defaults_version(enum config_defaults defaults);

#endif
