// Keeps control and direction characters in user data away from the terminal. Threads: main.
#ifndef HOLDFAST_CLI_TERMINAL_H
#define HOLDFAST_CLI_TERMINAL_H

#include <stdio.h>

// Whether a terminal acts on the character instead of showing it. Tab and newline are harmless.
// `c` is one UTF-8 character of `length` bytes. Returns its code point, or -1 if it is harmless.
int terminal_hazard(const unsigned char *c, size_t length);

// Replaces stdout and stderr by streams that write such characters as \uXXXX. JSON keeps its value.
void terminal_guard(void);
// From now on, also escapes characters that have no visible form. For text that an operator must
// review; elsewhere it would break up emoji and some scripts.
void terminal_show_invisible(void);
// Standard output for data that must not change: unfiltered, unless it is a terminal.
FILE *terminal_data_output(void);

#endif
