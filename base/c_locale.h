/* The locale of a thread. A plugin may change that of the process with setlocale(), so every thread
 * that executes holdfast's code selects the C locale for itself. */
#ifndef HOLDFAST_BASE_C_LOCALE_H
#define HOLDFAST_BASE_C_LOCALE_H

#include <locale.h>

/* Selects the C locale for this thread, and returns the previous one for uselocale(). */
locale_t c_locale_enter(void);

/* Selects the locale of the process for this thread, before it calls a plugin. */
void c_locale_leave(void);

#endif
