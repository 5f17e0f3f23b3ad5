#include "schemas/protect/seal_log.h"

#include "schemas/protect/seal_text.h"

static struct seal *seal; /* never freed: a thread that shutdown left behind may still log */

void seal_log_start(const struct config *cfg)
{
    if (cfg->encryption.program_output && cfg->encryption.write_key[0] != '\0')
        seal = seal_new(cfg);
}

bool seal_log_is_on(void)
{
    return seal != NULL;
}

struct span seal_log_line(struct span line, struct text *buffer)
{
    if (seal == NULL)
        return line;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    text_reset(buffer);
    text_add_span(buffer, seal_text(seal, line, arena));
    return text_span(buffer);
}
