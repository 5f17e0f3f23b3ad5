#include "base/c_locale.h"

#include <pthread.h>

#include "base/check.h"

static locale_t c_locale;

static void create(void)
{
    c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    CHECK(c_locale != (locale_t)0);
}

locale_t c_locale_enter(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, create) == 0);
    return uselocale(c_locale);
}

void c_locale_leave(void)
{
    (void)uselocale(LC_GLOBAL_LOCALE);
}
