/* Converts between JSON values and MessagePack. */
#include "../client.h"

#ifndef HOLDFAST_CLIENT_MESSAGEPACK_H
#define HOLDFAST_CLIENT_MESSAGEPACK_H

/* The callback of a msgpack_packer whose data is a `struct hfi_text`. */
HFI_PRIVATE int hfi_add_packed(void *text, const char *bytes, size_t length)
{
    hfi_text_add_bytes((struct hfi_text *)text, bytes, length);
    return 0;
}

HFI_PRIVATE void hfi_pack_text(msgpack_packer *packer, const char *text, size_t length)
{
    (void)msgpack_pack_str(packer, length);
    (void)msgpack_pack_str_body(packer, text, length);
}

HFI_PRIVATE bool hfi_pack(msgpack_packer *packer, const struct hfi_memory *memory,
                          yyjson_val *value, int depth);

/* Packs the keys and values of an object, without its header. Returns like hfi_pack(). */
HFI_PRIVATE bool hfi_pack_fields(msgpack_packer *packer, const struct hfi_memory *memory,
                                 yyjson_val *object, int depth)
{
    bool exact = true;
    yyjson_obj_iter keys = yyjson_obj_iter_with(object);
    for (yyjson_val *key; exact && (key = yyjson_obj_iter_next(&keys)) != NULL;) {
        hfi_pack_text(packer, yyjson_get_str(key), yyjson_get_len(key));
        exact = hfi_pack(packer, memory, yyjson_obj_iter_get_val(key), depth + 1);
    }
    return exact;
}

/* False if the value is too deep, or MessagePack would change the digits of a number. */
HFI_PRIVATE bool hfi_pack(msgpack_packer *packer, const struct hfi_memory *memory,
                          yyjson_val *value, int depth)
{
    if (yyjson_is_raw(value) || hfi_digits(memory, value) != NULL || depth == HFI_MAX_DEPTH)
        return false;
    if (yyjson_is_obj(value)) {
        (void)msgpack_pack_map(packer, yyjson_obj_size(value));
        return hfi_pack_fields(packer, memory, value, depth);
    }
    if (yyjson_is_arr(value)) {
        (void)msgpack_pack_array(packer, yyjson_arr_size(value));
        yyjson_arr_iter items = yyjson_arr_iter_with(value);
        for (yyjson_val *item; (item = yyjson_arr_iter_next(&items)) != NULL;)
            if (!hfi_pack(packer, memory, item, depth + 1))
                return false;
    } else if (yyjson_is_str(value)) {
        hfi_pack_text(packer, yyjson_get_str(value), yyjson_get_len(value));
    } else if (yyjson_is_uint(value)) {
        (void)msgpack_pack_uint64(packer, yyjson_get_uint(value));
    } else if (yyjson_is_sint(value)) {
        (void)msgpack_pack_int64(packer, yyjson_get_sint(value));
    } else if (yyjson_is_real(value)) {
        (void)msgpack_pack_double(packer, yyjson_get_real(value));
    } else if (yyjson_is_bool(value)) {
        (void)(yyjson_get_bool(value) ? msgpack_pack_true(packer) : msgpack_pack_false(packer));
    } else {
        (void)msgpack_pack_nil(packer);
    }
    return true;
}

/* msgpack-c limits the depth. Events have no bytes or extensions. */
HFI_PRIVATE yyjson_mut_val *hfi_unpacked(yyjson_mut_doc *doc, const msgpack_object *object)
{
    yyjson_mut_val *container = NULL;
    switch (object->type) {
    case MSGPACK_OBJECT_BOOLEAN:
        return yyjson_mut_bool(doc, object->via.boolean);
    case MSGPACK_OBJECT_POSITIVE_INTEGER:
        return yyjson_mut_uint(doc, object->via.u64);
    case MSGPACK_OBJECT_NEGATIVE_INTEGER:
        return yyjson_mut_sint(doc, object->via.i64);
    case MSGPACK_OBJECT_FLOAT32:
    case MSGPACK_OBJECT_FLOAT64:
        return yyjson_mut_real(doc, object->via.f64);
    case MSGPACK_OBJECT_STR:
        return yyjson_mut_strncpy(doc, object->via.str.size > 0 ? object->via.str.ptr : "",
                                  object->via.str.size);
    case MSGPACK_OBJECT_ARRAY:
        container = yyjson_mut_arr(doc);
        for (uint32_t i = 0; i < object->via.array.size; i++)
            yyjson_mut_arr_append(container, hfi_unpacked(doc, &object->via.array.ptr[i]));
        return container;
    case MSGPACK_OBJECT_MAP:
        container = yyjson_mut_obj(doc);
        for (uint32_t i = 0; i < object->via.map.size; i++)
            yyjson_mut_obj_add(container, hfi_unpacked(doc, &object->via.map.ptr[i].key),
                               hfi_unpacked(doc, &object->via.map.ptr[i].val));
        return container;
    case MSGPACK_OBJECT_NIL:
    case MSGPACK_OBJECT_BIN:
    case MSGPACK_OBJECT_EXT:
        break;
    }
    return yyjson_mut_null(doc);
}

/* NULL unless the bytes are one MessagePack value. */
HFI_PRIVATE yyjson_val *hfi_unpack(struct hf *f, const char *bytes, size_t length)
{
    msgpack_unpacked unpacked;
    msgpack_unpacked_init(&unpacked);
    size_t offset = 0;
    yyjson_val *value = NULL;
    if (msgpack_unpack_next(&unpacked, bytes, length, &offset) == MSGPACK_UNPACK_SUCCESS &&
        offset == length)
        value = hf_value(f, hfi_unpacked(f->doc, &unpacked.data));
    msgpack_unpacked_destroy(&unpacked);
    return value;
}

#endif
