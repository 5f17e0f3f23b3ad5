// Reads unknown operations with their requests and keys, and writes them as CSV or JSON Lines.
#include "admin/operations/unknown_int.h"

#include "admin/operations/export_file_int.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

enum { PAGE = 200 };

static const char *const columns[] = {"operation_id", "tenant_id", "task_id",   "step_id",
                                      "tool",         "key",       "remote_id", "first_sent_at",
                                      "attempts",     "revision",  "request"};

static const struct json_value *open_request(const struct seal *seal, const struct json_value *row,
                                             struct arena *arena)
{
    struct span plain, why, stored = value_text(row, "request");
    struct span place = seal_operation_place(value_text(row, "operation_id"), "request", arena);
    const struct json_value *request;
    struct json_error problem;
    return !span_is_null(stored) &&
                   seal_open(seal, stored, place, arena, &plain, &why) == SEAL_OPENED &&
                   json_parse(plain, NULL, arena, &request, &problem)
               ? request
               : NULL;
}

bool unknown_each(struct admin *a, const struct json_value *filter, unknown_visitor *visit,
                  void *opaque)
{
    if (!admin_resolve_times(a, &filter))
        return false;
    filter =
        value_with_integer(a->arena, value_with_true(a->arena, filter, "details"), "limit", PAGE);
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct arena *lasting = a->arena;
    struct span cursor = SPAN_NULL;
    do {
        struct arena *scratch CLEANUP(arena_drop) = arena_new();
        a->arena = scratch; // requests can be large
        struct admin_reply page =
            admin_operations(a, value_with_text(scratch, filter, "cursor", cursor));
        a->arena = lasting;
        if (page.error != NULL) {
            admin_fail(a, page.outcome, page.fix, "%s", page.error);
            return false;
        }
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);) {
            const struct unknown_op op = {it.value, admin_remote_key(it.value, a),
                                          open_request(seal, it.value, scratch), scratch};
            if (!visit(opaque, &op))
                return false;
        }
        cursor = arena_dup(lasting, value_text(page.value, "next_cursor"));
    } while (!span_is_null(cursor));
    return true;
}

static struct json_node *masked_request(const struct config *cfg, const struct unknown_op *op,
                                        struct json_builder *b)
{
    if (op->request == NULL)
        return json_new_text(b, SPAN_LIT("not shown: the request cannot be decrypted"));
    if (!span_is_null(value_text(op->row, "compensates")) && mask_is_on(cfg, NULL))
        return json_new_text(
            b, SPAN_LIT("not shown: a compensation may copy masked values to other fields"));
    const struct config_tool *tool = config_tool(cfg, value_text(op->row, "tool_name").p);
    return json_new_copy(b, mask_tool_value(cfg, tool, op->request, op->scratch));
}

static const struct json_value *exported(const struct config *cfg, const struct unknown_op *op)
{
    struct json_builder *b = json_builder_new(op->scratch);
    struct json_node *o = json_new_object(b);
    for (size_t i = 0; i < COUNT_OF(columns); i++)
        json_put_copy(b, o, columns[i], json_get(op->row, columns[i]));
    json_set(b, o, SPAN_LIT("tool"), json_new_text(b, value_text(op->row, "tool_name")));
    json_set(b, o, SPAN_LIT("key"), json_new_text(b, op->key));
    json_set(b, o, SPAN_LIT("request"), masked_request(cfg, op, b));
    return json_seal(b, o);
}

static bool add_operation(void *opaque, const struct unknown_op *op)
{
    struct export_file *file = opaque;
    return export_file_add(file, exported(file->admin->cfg, op), op->scratch);
}

struct admin_reply admin_op_export(struct admin *a, const struct json_value *query)
{
    struct export_file file CLEANUP(export_file_free) = {
        .admin = a, .columns = columns, .n_columns = COUNT_OF(columns)};
    if (!export_file_begin(&file, value_text(query, "format")) ||
        !unknown_each(a, query, add_operation, &file))
        return a->failure;
    return export_file_reply(&file);
}
