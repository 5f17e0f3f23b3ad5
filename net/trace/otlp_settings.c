// Reads the OTEL_* environment variables.
#include "net/trace/otlp_int.h"

#include <ctype.h>
#include <curl/curl.h>
#include <stdlib.h>
#include <strings.h>

#include "base/log.h"

// The name of an exporter variable: the one for traces if it is set, or else the general one.
#define EXPORTER(suffix)                                                                           \
    (*get("OTEL_EXPORTER_OTLP_TRACES_" suffix) != '\0' ? "OTEL_EXPORTER_OTLP_TRACES_" suffix       \
                                                       : "OTEL_EXPORTER_OTLP_" suffix)

static const char *get(const char *variable)
{
    const char *value = getenv(variable);
    return value != NULL ? value : "";
}

static bool equals(const char *variable, const char *value)
{
    return strcasecmp(get(variable), value) == 0;
}

// The value is not logged, because headers and URLs may contain credentials.
static void warn(const char *variable, const char *detail)
{
    log_event(LOG_WARN, "trace.invalid_setting", LOG_TEXT("variable", variable),
              LOG_TEXT("detail", detail));
}

static double number(const char *variable, double fallback, double min, double max)
{
    if (equals(variable, ""))
        return fallback;
    char *end, detail[100];
    double value = strtod(get(variable), &end);
    if (*end == '\0' && value >= min && value <= max)
        return value;
    snprintf(detail, sizeof detail, "expected a number from %.0f to %.0f; using %.0f", min, max,
             fallback);
    warn(variable, detail);
    return fallback;
}

static void set_pair(struct otlp_pairs *pairs, const char *name, const char *value,
                     struct arena *arena)
{
    struct otlp_pairs next = {arena_array(arena, pairs->n + 1, sizeof *next.v), 0};
    for (size_t i = 0; i < pairs->n; i++)
        if (strcmp(pairs->v[i].name, name) != 0)
            next.v[next.n++] = pairs->v[i];
    next.v[next.n++] = (struct http_header){name, value};
    *pairs = next;
}

// Trims and percent-decodes. Returns NULL if the result contains a control character.
static const char *decode(char *text, struct arena *arena)
{
    text += strspn(text, " \t");
    for (size_t n = strlen(text); n > 0 && isspace((unsigned char)text[n - 1]); n--)
        text[n - 1] = '\0';
    int length = 0;
    char *decoded = curl_easy_unescape(NULL, text, 0, &length);
    CHECK(decoded != NULL);
    arena_defer(arena, curl_free, decoded);
    for (int i = 0; i < length; i++)
        if (iscntrl((unsigned char)decoded[i]))
            return NULL;
    return decoded;
}

static void read_pairs(const char *variable, struct otlp_pairs *pairs, struct arena *arena)
{
    char *rest = arena_dup_text(arena, span_of(get(variable)));
    while (rest != NULL && *rest != '\0') {
        char *item = strsep(&rest, ",");
        const char *name = decode(strsep(&item, "="), arena);
        const char *value = item != NULL ? decode(item, arena) : NULL;
        if (name == NULL || *name == '\0' || value == NULL)
            warn(variable, "ignored an entry that is not a printable key=value");
        else
            set_pair(pairs, name, value, arena);
    }
}

static const char *read_url(struct arena *arena)
{
    const char *url = get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT");
    const char *base = get("OTEL_EXPORTER_OTLP_ENDPOINT");
    if (*url == '\0' && *base == '\0')
        return equals("OTEL_TRACES_EXPORTER", "") ? NULL : "http://localhost:4318/v1/traces";
    if (*url == '\0')
        url = arena_printf(arena, "%s%sv1/traces", base, base[strlen(base) - 1] == '/' ? "" : "/");
    if (strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0)
        return url;
    warn(EXPORTER("ENDPOINT"), "expected an http:// or https:// URL; tracing is off");
    return NULL;
}

static void read_sampler(struct otlp_settings *s)
{
    static const char prefix[] = "parentbased_";
    const char *name = get("OTEL_TRACES_SAMPLER");
    s->ratio = 1;
    s->parent_based = *name != '\0' && strncasecmp(name, prefix, strlen(prefix)) == 0;
    if (s->parent_based)
        name += strlen(prefix);
    if (strcasecmp(name, "always_off") == 0) {
        s->ratio = 0;
    } else if (strcasecmp(name, "traceidratio") == 0) {
        s->ratio = number("OTEL_TRACES_SAMPLER_ARG", 1, 0, 1);
    } else if (strcasecmp(name, "always_on") != 0) {
        s->parent_based = true;
        if (*name != '\0')
            warn("OTEL_TRACES_SAMPLER", "unsupported sampler; using parentbased_always_on");
    }
}

bool otlp_settings_read(const char *pod_name, struct arena *arena, struct otlp_settings *ret)
{
    if (equals("OTEL_SDK_DISABLED", "true") || equals("OTEL_TRACES_EXPORTER", "none"))
        return false;
    if (!equals("OTEL_TRACES_EXPORTER", "") && !strcasestr(get("OTEL_TRACES_EXPORTER"), "otlp")) {
        warn("OTEL_TRACES_EXPORTER", "expected otlp or none; tracing is off");
        return false;
    }
    *ret = (struct otlp_settings){.url = read_url(arena), .ca_file = get(EXPORTER("CERTIFICATE"))};
    if (ret->url == NULL)
        return false;
    const char *protocol = EXPORTER("PROTOCOL");
    if (equals(protocol, "grpc")) {
        warn(protocol, "gRPC is not supported; tracing is off. Use http/protobuf and port 4318");
        return false;
    }
    if (!equals(protocol, "") && !equals(protocol, "http/protobuf"))
        warn(protocol, "unsupported protocol; using http/protobuf");
    ret->timeout_ms = (int64_t)number(EXPORTER("TIMEOUT"), 10000, 1, 3600000);
    ret->delay_ms = (int64_t)number("OTEL_BSP_SCHEDULE_DELAY", 5000, 0, 3600000);
    ret->queue_size = (size_t)number("OTEL_BSP_MAX_QUEUE_SIZE", 16384, 1, 1000000);
    ret->batch_size = (size_t)number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512, 1, 1000000);
    read_sampler(ret);

    read_pairs(EXPORTER("HEADERS"), &ret->headers, arena);
    set_pair(&ret->headers, "Content-Type", "application/x-protobuf", arena);
    set_pair(&ret->resource, "service.name", "holdfast", arena);
    set_pair(&ret->resource, "service.version", HOLDFAST_VERSION, arena);
    set_pair(&ret->resource, "service.instance.id", pod_name, arena);
    read_pairs("OTEL_RESOURCE_ATTRIBUTES", &ret->resource, arena);
    if (!equals("OTEL_SERVICE_NAME", ""))
        set_pair(&ret->resource, "service.name", get("OTEL_SERVICE_NAME"), arena);
    return true;
}
