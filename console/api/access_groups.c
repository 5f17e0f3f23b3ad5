// Splits lists of groups whose names may contain commas, as directory names (RFC 4514) do.
#include "console/api/api_int.h"

#include <ctype.h>
#include <strings.h>

enum { MAX_COMPONENTS = 64 }; // bounds the look-ahead

static struct span trimmed(struct span text)
{
    while (text.n > 0 && (text.p[0] == ' ' || text.p[0] == '\t'))
        text = (struct span){text.p + 1, text.n - 1};
    while (text.n > 0 && (text.p[text.n - 1] == ' ' || text.p[text.n - 1] == '\t'))
        text.n--;
    return text;
}

// The position of the next comma that is neither escaped nor quoted, or the end.
static size_t component_end(struct span list, size_t at)
{
    for (bool quoted = false; at < list.n && (quoted || list.p[at] != ','); at++) {
        quoted ^= list.p[at] == '"';
        at += list.p[at] == '\\' && at + 1 < list.n;
    }
    return at;
}

// "OU" of the component "OU=Groups" at `at`; empty if it has no such form.
static struct span attribute_at(struct span list, size_t at)
{
    struct span rest = trimmed((struct span){list.p + at, list.n - at});
    size_t n = 0;
    while (n < rest.n && isalnum((unsigned char)rest.p[n]))
        n++;
    return (struct span){rest.p, n < rest.n && rest.p[n] == '=' ? n : 0};
}

static bool is_one_of(struct span attribute, const char *names)
{
    for (struct span name; (name = api_next_item(&names, " ")).n > 0;)
        if (name.n == attribute.n && strncasecmp(name.p, attribute.p, name.n) == 0)
            return true;
    return false;
}

static bool is_directory_suffix(struct span name)
{
    return is_one_of(attribute_at(name, 0), "ou dc o c l st");
}

// The end of a component that has unescaped commas, as in "CN=Ops, Europe,OU=Groups". Otherwise
// "OU=Groups" would become an entry, and admit every group.
static size_t skip_unescaped(struct span list, size_t end)
{
    for (size_t at = end, i = 0; at < list.n && list.p[at - 1] != ']' && i < MAX_COMPONENTS; i++) {
        struct span rest = {list.p + at + 1, list.n - at - 1};
        if (attribute_at(rest, 0).n > 0)
            return is_directory_suffix(rest) ? at : end;
        at = component_end(list, at + 1);
    }
    return end;
}

// A directory name has a component such as OU= or DC=. The next one starts at a CN= or UID= that
// follows the root. So "role=a,role=b" stays two names.
static size_t name_end(struct span list)
{
    size_t first = component_end(list, 0), end = first;
    struct span previous = attribute_at(list, 0);
    bool is_directory_name = false;
    for (size_t i = 0; previous.n > 0 && end < list.n && list.p[end - 1] != ']'; i++) {
        if (!is_one_of(previous, "dc"))
            end = skip_unescaped(list, end);
        struct span next = attribute_at(list, end + 1);
        if (next.n == 0 || (is_one_of(previous, "dc o c") && is_one_of(next, "cn uid")) ||
            (i == MAX_COMPONENTS && !is_directory_name))
            break;
        is_directory_name |= is_directory_suffix((struct span){next.p, next.n + 1});
        end = component_end(list, end + 1);
        previous = next;
    }
    return is_directory_name ? end : first;
}

struct span api_next_group(struct span *list)
{
    struct span name = {list->p, 0};
    while (name.n == 0 && list->n > 0) {
        size_t end = name_end(*list), used = end < list->n ? end + 1 : end;
        name = trimmed((struct span){list->p, end});
        *list = (struct span){list->p + used, list->n - used};
    }
    return name;
}

const char *api_group_warning(struct span entry)
{
    if (component_end(entry, 0) == entry.n)
        return is_directory_suffix(entry) || is_one_of(attribute_at(entry, 0), "cn uid")
                   ? "it matches only a group with exactly this name; write a directory name "
                     "in full"
                   : NULL;
    bool ambiguous = is_directory_suffix(entry);
    for (size_t at = 0; at < entry.n; at = component_end(entry, at) + 1)
        ambiguous |= attribute_at(entry, at).n == 0;
    return ambiguous ? "it is read as one group; put each group in double quotes" : NULL;
}

bool api_lists_group(const char *header, const char *separators, const char *group)
{
    bool by_comma = strchr(separators, ',') != NULL;
    const char *bar = strchr(separators, '|') != NULL ? "|" : "";
    bool found = false;
    // The first pass finds a name that contains a bar.
    for (int pass = 0; pass < 2; pass++) {
        const char *rest = header;
        for (struct span part; (part = api_next_item(&rest, pass == 0 ? "" : bar)).n > 0;) {
            found |= span_eq_text(part, group);
            for (struct span name; by_comma && (name = api_next_group(&part)).n > 0;)
                found |= span_eq_text(name, group);
        }
    }
    return found;
}

bool api_names_user(const char *entry, const char *user)
{
    static const char prefix[] = "user:";
    if (strncmp(entry, prefix, strlen(prefix)) != 0)
        return false;
    const char *wanted = entry + strlen(prefix), *domain = strchr(user, '@');
    if (strncmp(wanted, "*@", 2) == 0)
        return domain != NULL && domain != user && strcasecmp(domain, wanted + 1) == 0;
    return strcasecmp(user, wanted) == 0;
}
