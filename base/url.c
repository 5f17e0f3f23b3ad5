#include "base/url.h"

void url_add_escaped(struct text *t, struct span value)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
    static const char hex[] = "0123456789ABCDEF";
    for (size_t i = 0; i < value.n; i++) {
        unsigned char c = (unsigned char)value.p[i];
        if (c != '\0' && strchr(plain, c) != NULL)
            text_add_char(t, (char)c);
        else
            text_add(t, (char[]){'%', hex[c >> 4U], hex[c & 15U]}, 3);
    }
}
