/* Memory that is released all at once, and the growing texts and hash tables that live in it.
 * A failed allocation is noted in the invocation's error, so callers only have to survive it. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_MEMORY_H
#define HOLDFAST_FLOW_MEMORY_H

#define HFI_NEW(memory, type, count) ((type *)hfi_allocate_zeroed(memory, (count) * sizeof(type)))
#define HFI_HASH_START UINT64_C(14695981039346656037)

/* The first mistake of an invocation, or "". It needs no allocation. */
struct hfi_error {
    char text[240];
};

/* Precedes each allocation. Its two words keep the alignment of malloc(). */
struct hfi_block {
    struct hfi_block *previous;
    struct hfi_block *next;
};

struct hfi_slot {
    uint64_t hash;
    const char *name; /* NULL if the hash is the whole key */
    void *value;      /* NULL in an empty slot */
};

struct hfi_table {
    struct hfi_slot *slots;
    size_t capacity; /* 0 or a power of two */
    size_t count;
};

struct hfi_memory {
    struct hfi_block blocks; /* the head of a circular list */
    yyjson_alc allocator;
    struct hfi_error *error;
    struct hfi_table digits;   /* of the numbers that live here; see json.h */
    struct hfi_memory *parent; /* outlives this one, or is NULL */
};

struct hfi_text {
    struct hfi_memory *memory;
    char *data; /* NULL while empty, otherwise NUL-terminated */
    size_t length;
    size_t capacity;
};

HFI_PRIVATE void hfi_set_error(struct hfi_error *error, const char *subject, const char *problem)
{
    if (error->text[0] == '\0')
        (void)snprintf(error->text, sizeof error->text, "%.80s: %.150s", subject, problem);
}

/* ---- Allocation, with the signatures of yyjson_alc ---- */

HFI_PRIVATE void *hfi_allocate(void *opaque, size_t size)
{
    struct hfi_memory *memory = (struct hfi_memory *)opaque;
    struct hfi_block *block = (struct hfi_block *)malloc(sizeof *block + size);
    if (block == NULL) {
        hfi_set_error(memory->error, "malloc", "out of memory");
        return NULL;
    }
    block->previous = &memory->blocks;
    block->next = memory->blocks.next;
    block->previous->next = block;
    block->next->previous = block;
    return block + 1;
}

HFI_PRIVATE void hfi_free(void *opaque, void *data)
{
    (void)opaque;
    if (data == NULL)
        return;
    struct hfi_block *block = (struct hfi_block *)data - 1;
    block->previous->next = block->next;
    block->next->previous = block->previous;
    free(block);
}

HFI_PRIVATE void *hfi_resize(void *opaque, void *old_data, size_t old_size, size_t size)
{
    void *data = hfi_allocate(opaque, size);
    if (data != NULL && old_data != NULL) {
        memcpy(data, old_data, old_size < size ? old_size : size);
        hfi_free(opaque, old_data);
    }
    return data;
}

HFI_PRIVATE void *hfi_allocate_zeroed(struct hfi_memory *memory, size_t size)
{
    void *data = hfi_allocate(memory, size);
    return data != NULL ? memset(data, 0, size) : NULL;
}

HFI_PRIVATE void hfi_memory_open(struct hfi_memory *memory, struct hfi_memory *parent,
                                 struct hfi_error *error)
{
    memset(memory, 0, sizeof *memory);
    memory->blocks.previous = &memory->blocks;
    memory->blocks.next = &memory->blocks;
    memory->allocator.malloc = hfi_allocate;
    memory->allocator.realloc = hfi_resize;
    memory->allocator.free = hfi_free;
    memory->allocator.ctx = memory;
    memory->error = error;
    memory->parent = parent;
}

HFI_PRIVATE void hfi_memory_close(struct hfi_memory *memory)
{
    struct hfi_block *block = memory->blocks.next;
    while (block != &memory->blocks) {
        struct hfi_block *next = block->next;
        free(block);
        block = next;
    }
}

/* ---- Texts ---- */

/* Never NULL. */
HFI_PRIVATE const char *hfi_copy_string(struct hfi_memory *memory, const char *string)
{
    size_t size = strlen(string) + 1;
    void *copy = hfi_allocate(memory, size);
    return copy != NULL ? (const char *)memcpy(copy, string, size) : "";
}

HFI_PRIVATE struct hfi_text hfi_text_new(struct hfi_memory *memory)
{
    struct hfi_text text = {memory, NULL, 0, 0};
    return text;
}

HFI_PRIVATE void hfi_text_add_bytes(struct hfi_text *text, const char *bytes, size_t length)
{
    if (text->data == NULL || text->length + length >= text->capacity) {
        size_t capacity = text->length * 2 + length + 64;
        char *data = (char *)hfi_resize(text->memory, text->data, text->length, capacity);
        if (data == NULL)
            return;
        text->data = data;
        text->capacity = capacity;
    }
    memcpy(text->data + text->length, bytes, length);
    text->length += length;
    text->data[text->length] = '\0';
}

HFI_PRIVATE void hfi_text_add(struct hfi_text *text, const char *string)
{
    hfi_text_add_bytes(text, string, strlen(string));
}

/* ---- Hash tables ---- */

/* Continues an FNV-1a hash with a string and its terminator. Journals store these hashes. */
HFI_PRIVATE uint64_t hfi_hash(uint64_t hash, const char *string)
{
    size_t length = strlen(string);
    for (size_t i = 0; i <= length; i++)
        hash = (hash ^ (unsigned char)string[i]) * UINT64_C(1099511628211);
    return hash;
}

/* Spreads the bits of a hash. No two numbers have the same result. */
HFI_PRIVATE uint64_t hfi_mix(uint64_t hash)
{
    hash = (hash ^ (hash >> 32)) * UINT64_C(0x9E3779B97F4A7C15);
    return hash ^ (hash >> 29);
}

/* The slot that has the key, or the empty one where it belongs. The capacity is not 0. */
HFI_PRIVATE struct hfi_slot *hfi_table_slot(const struct hfi_table *table, uint64_t hash,
                                            const char *name)
{
    for (size_t i = (size_t)hfi_mix(hash);; i++) {
        struct hfi_slot *slot = &table->slots[i & (table->capacity - 1)];
        if (slot->value == NULL)
            return slot;
        if (slot->hash == hash && (name == NULL || strcmp(slot->name, name) == 0))
            return slot;
    }
}

HFI_PRIVATE void *hfi_table_get(const struct hfi_table *table, uint64_t hash, const char *name)
{
    return table->count > 0 ? hfi_table_slot(table, hash, name)->value : NULL;
}

HFI_PRIVATE bool hfi_table_grow(struct hfi_table *table, struct hfi_memory *memory)
{
    struct hfi_table larger = *table;
    larger.capacity = table->capacity > 0 ? table->capacity * 2 : 32;
    larger.slots = HFI_NEW(memory, struct hfi_slot, larger.capacity);
    if (larger.slots == NULL)
        return false;
    for (size_t i = 0; i < table->capacity; i++) {
        const struct hfi_slot *slot = &table->slots[i];
        if (slot->value != NULL)
            *hfi_table_slot(&larger, slot->hash, slot->name) = *slot;
    }
    hfi_free(memory, table->slots);
    *table = larger;
    return true;
}

/* Adds a key that the table lacks. The name is not copied. */
HFI_PRIVATE void hfi_table_add(struct hfi_table *table, struct hfi_memory *memory, uint64_t hash,
                               const char *name, void *value)
{
    if (table->count * 2 >= table->capacity && !hfi_table_grow(table, memory))
        return;
    struct hfi_slot *slot = hfi_table_slot(table, hash, name);
    slot->hash = hash;
    slot->name = name;
    slot->value = value;
    table->count++;
}

#endif
