// Files that cmake/HoldfastAssets.cmake compiles into the program.
#ifndef HOLDFAST_CONSOLE_ASSETS_INT_H
#define HOLDFAST_CONSOLE_ASSETS_INT_H

#include <stddef.h>

struct asset {
    const char *path, *content_type;
    const unsigned char *bytes;
    size_t size;
};
extern const struct asset console_assets[]; // ends with a NULL path

#endif
