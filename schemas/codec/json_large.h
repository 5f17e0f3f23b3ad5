/* Building JSON without intermediate copies, for documents that can hold values of many megabytes.
 * Threads: as for the builder (json.h). */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_LARGE_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_LARGE_H

#include "base/text.h"
#include "schemas/codec/json.h"

/* As json_new_raw(), but `json` is not copied and must stay valid until the tree is written. */
struct json_node *json_new_raw_borrowed(struct json_builder *b, struct span json);

/* Appends the text that json_build() would return. The tree must not borrow from `out`. */
void json_build_into(const struct json_node *root, struct text *out);

#endif
