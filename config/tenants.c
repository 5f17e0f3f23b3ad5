#include "config/tenants.h"

#include <string.h>

#include "config/config_int.h"

#define TENANT_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:-"

enum { MAX_TENANTS = 1000, MAX_TENANT_BYTES = 64 };

bool tenants_include(const char *list, struct span tenant)
{
    for (struct span item; config_next_item(&list, &item);)
        if (span_eq(item, tenant) || span_eq_text(item, "*"))
            return true;
    return false;
}

bool tenants_admit(const char *list, struct span tenant)
{
    return *list == '\0' || tenants_include(list, tenant);
}

static void check_list(struct loading *l, const char *kind, const char *name, const char *list)
{
    if (*list == '\0' || strcmp(list, "*") == 0)
        return;
    size_t n = 0;
    bool valid = true;
    for (struct span item; config_next_item(&list, &item); n++)
        valid &=
            item.n > 0 && item.n <= MAX_TENANT_BYTES && strspn(item.p, TENANT_CHARACTERS) >= item.n;
    if (!valid || n == 0 || n > MAX_TENANTS)
        config_error(l, arena_printf(l->arena, "%s.%s", kind, name),
                     "tenants must be * or up to %d names of tenants, separated by commas",
                     MAX_TENANTS);
}

void config_check_tenants(struct loading *l)
{
    for (size_t i = 0; i < l->cfg->n_tools; i++)
        check_list(l, "tool", l->cfg->tools[i].name, l->cfg->tools[i].tenants);
    for (size_t i = 0; i < l->cfg->n_handlers; i++)
        check_list(l, "handler", l->cfg->handlers[i].name, l->cfg->handlers[i].tenants);
}
