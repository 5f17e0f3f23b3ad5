/* References in JSON that is filled in later: {"$ref": "/…"} stands for a whole value. What a
 * reference may point to is the caller's business. Pure; everything lives in the arena. Threads:
 * any. */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_REF_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_REF_H

#include "schemas/codec/json.h"

/* Where and why something could not be filled in. Null detail: it could. */
struct json_ref_fault {
    struct span place; /* JSON pointer */
    struct span detail;
};

/* True when v is meant as a reference, well formed or not. The "$ref" of a JSON Schema, such as
 * "#/$defs/Line" or a URL, is ordinary data. */
bool json_is_ref(const struct json_value *v);
/* Whether v is a reference or contains one. */
bool json_has_ref(const struct json_value *v);
/* The pointer of a well formed one, which has no other member; else the null span. */
struct span json_ref_pointer(const struct json_value *v);

/* A reference's value as a new node; NULL with the fault set. `place` is the reference's own. */
typedef struct json_node *json_ref_fn(void *opaque, const struct json_value *ref, struct span place,
                                      struct json_ref_fault *ret_fault);

/* A copy of v, whose place is `place`, with every reference replaced; NULL: the first fault. */
struct json_node *json_ref_fill(struct json_builder *b, const struct json_value *v,
                                struct span place, json_ref_fn *fn, void *opaque,
                                struct arena *arena, struct json_ref_fault *ret_fault);

/* The JSON pointer to a child, for error messages. Stops at a very long parent: copying it for
 * every child would take quadratic memory. */
struct span json_ref_place(struct span parent, const struct json_iter *child, struct arena *arena);

#endif
