#include <string.h>

#include "schemas/codec/json.h"
#include "schemas/messages/message.h"

static const char *const words[] = {
#define REJECT(ID, word, meaning) [REJECT_##ID] = word,
#include "schemas/messages/reject.tbl.h"
#undef REJECT
};

const char *reject_word(enum reject_reason reason)
{
    CHECK((size_t)reason < COUNT_OF(words));
    return words[reason];
}

bool reject_from_word(const char *word, enum reject_reason *ret)
{
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (strcmp(words[i], word) == 0) {
            *ret = (enum reject_reason)i;
            return true;
        }
    }
    return false;
}

struct span reject_json(const struct reject *reject, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "reason", span_of(reject_word(reject->reason)));
    json_put_text(b, o, "place", reject->place);
    json_put_text(b, o, "detail", reject->detail);
    struct span type = span_of(reject->record_type);
    if (span_eq_text(type, "cancel") || span_eq_text(type, "retry") || span_eq_text(type, "signal"))
        json_put_bool(b, o, "control", true);
    return json_build(b, o);
}
