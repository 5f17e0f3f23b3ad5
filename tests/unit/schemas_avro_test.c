/* Avro's edge values, malformed data and unusable schemas. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/text.h"
#include "tests/fuzz/avro.h"
#include "tests/fuzz/replay.h"

#define LOGICAL(type, name) "{'type':'" type "','logicalType':'" name "'}"
#define DECIMAL(scale) "{'type':'bytes','logicalType':'decimal','precision':9,'scale':" scale "}"
#define ARRAY(items) "{'type':'array','items':" items "}"
#define LONG_MAX_BYTES "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"
#define LONG_MIN_BYTES "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
#define EXPECT(schema, bytes, result) expect(schema, SPAN_LIT(bytes), result)

static char *with_quotes(const char *text, struct arena *arena)
{
    char *copy = arena_dup_text(arena, span_of(text));
    for (char *c = copy; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return copy;
}

/* `result` is JSON, a reject reason, or "schema: " and the problem. ' stands for ". */
static void expect(const char *schema, struct span bytes, const char *result)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span text = span_of(with_quotes(schema, arena));
    struct json_error error;
    struct logical_types types = {.convert = CONNECT_ALL};
    const char *problem = NULL;
    const struct avro_type *type = avro_type_parse(&text, 1, arena, &problem);
    const char *found = type == NULL ? arena_printf(arena, "schema: %s", problem)
                        : avro_decode(type, bytes, MESSAGE_MAX_BYTES, &types, arena, &text, &error)
                            ? text.p
                            : error.reason;
    assert_string_equal(found, with_quotes(result, arena));
}

static void numbers(void **state)
{
    (void)state;
    EXPECT("'long'", LONG_MAX_BYTES, "9223372036854775807");
    EXPECT("'long'", LONG_MIN_BYTES, "-9223372036854775808");
    EXPECT("'float'", "\xcd\xcc\xcc\x3d", "0.1");
    EXPECT("'float'", "\0\0\xc0\x7f", "'NaN'");
    EXPECT("'double'", "\0\0\0\0\0\0\xf0\x3f", "1.0");
    EXPECT("'double'", "\0\0\0\0\0\0\xf0\xff", "'-Infinity'");
    EXPECT(DECIMAL("2"), "\x04\x04\xce", "'12.30'");
    EXPECT(DECIMAL("3"), "\x02\xff", "'-0.001'");
    EXPECT(DECIMAL("0"), "\x06\xff\xff\x00", "'-256'");
    EXPECT(DECIMAL("0"), "\x04\xff\x7f", "'-129'");
    EXPECT(DECIMAL("0"), "\x04\x00\x80", "'128'");
    EXPECT(DECIMAL("2"), "\x02\x00", "'0.00'");
    EXPECT(DECIMAL("0"), "\x00", "'0'");
    EXPECT(DECIMAL("401"), "\x02\x01", "bad_number");
    EXPECT(DECIMAL("9999999999"), "\x02\x01", "bad_number");
    EXPECT(DECIMAL("-1"), "\x02\x01", "'AQ=='");
    EXPECT(LOGICAL("bytes", "big-decimal"), "\x06\x02\x7b\x02", "'12.3'");
    EXPECT(LOGICAL("bytes", "big-decimal"), "\x06\x02\x7b\x03", "'12300'");
}

static void times(void **state)
{
    (void)state;
    EXPECT(LOGICAL("long", "timestamp-millis"), "\x01", "'1969-12-31T23:59:59.999Z'");
    EXPECT(LOGICAL("long", "timestamp-nanos"), LONG_MIN_BYTES, "'1677-09-21T00:12:43.145224192Z'");
    EXPECT(LOGICAL("long", "local-timestamp-micros"), "\x02", "'1970-01-01T00:00:00.000001'");
    EXPECT(LOGICAL("long", "timestamp-millis"), LONG_MAX_BYTES, "9223372036854775807");
    EXPECT(LOGICAL("int", "date"), "\x01", "'1969-12-31'");
    EXPECT(LOGICAL("int", "time-millis"), "\x02", "'00:00:00.001'");
    EXPECT(LOGICAL("int", "time-millis"), "\x01", "-1");
    EXPECT(LOGICAL("int", "timestamp-millis"), "\x02", "1");
    EXPECT("{'type':'fixed','name':'D','size':12,'logicalType':'duration'}",
           "\1\0\0\0\2\0\0\0\xff\xff\xff\xff", "{'months':1,'days':2,'milliseconds':4294967295}");
    EXPECT("{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}", "0123456789abcdef",
           "'30313233-3435-3637-3839-616263646566'");
}

static void structures(void **state)
{
    (void)state;
    EXPECT(ARRAY("'int'"), "\x03\x04\x02\x04\x02\x06\x00", "[1,2,3]"); /* a block with its size */
    EXPECT("{'type':'record','name':'E','fields':[]}", "", "{}");
    EXPECT(
        "{'type':'record','name':'R','fields':[{'name':'a','type':'bytes','default':'\\u0000'}]}",
        "\x00", "{'a':''}");
    EXPECT("{'type':'record','name':'R','namespace':'n','fields':["
           "{'name':'a','type':{'type':'fixed','name':'M','size':1,'logicalType':'decimal',"
           "'precision':2,'scale':1}},{'name':'b','type':['null','n.M']}]}",
           "\x01\x02\x02", "{'a':'0.1','b':'0.2'}");
}

static void schemas_that_java_accepts(void **state)
{
    (void)state;
    EXPECT("{'type':'record','name':'n.R','fields':["
           "{'name':'a','type':{'type':'enum','name':'E','namespace':'','symbols':['A']}},"
           "{'name':'b','type':'E'},{'name':'c','type':'.E'},"
           "{'name':'d','type':{'type':'enum','name':'E','symbols':['B']}},"
           "{'name':'e','type':{'type':'E'}}]}",
           "\0\0\0\0\0", "{'a':'A','b':'A','c':'A','d':'B','e':'B'}");
    EXPECT("{'type':'error','name':'Größe','fields':[{'name':'é','type':'int'}]}", "\x02",
           "{'é':1}");
    EXPECT("['null',{'type':'enum','name':'E','namespace':null,'symbols':[]}]", "\0", "null");
    EXPECT("{'type':'long','max':18446744073709551616}", "\x02", "1");
    EXPECT("[" ARRAY("'Later'") ",{'type':'enum','name':'Later','symbols':['A']}]", "\0\2\0\0",
           "['A']");
}

static void schemas_that_libavro_accepted(void **state)
{
    (void)state;
    EXPECT("[{'type':'enum','name':'error','symbols':['A']}," ARRAY("{'type':'error'}") "]",
           "\2\2\0\0", "['A']");
    EXPECT("{'type':'record','name':'R','namespace':'.a','fields':["
           "{'name':'a','type':{'type':'enum','name':'.a.E','symbols':['A']}},"
           "{'name':'b','type':'E'}]}",
           "\0\0", "{'a':'A','b':'A'}");
    EXPECT("['int','int']", "\2\2", "1");
    EXPECT("{'type':'enum','name':'E','namespace':'a-b..1','symbols':['a b','a b']}", "\2",
           "'a b'");
    EXPECT("{'type':'fixed','name':'int','namespace':7,'size':1}", "\0", "'AA=='");
    EXPECT(
        "{'type':'record','name':'R','fields':[{'name':'a','type':'int','default':'x','order':1}]}",
        "\2", "{'a':1}");
}

static void debezium_types(void **state)
{
    (void)state;
    EXPECT("{'type':'int','connect.name':'io.debezium.time.Date'}", "\x02", "'1970-01-02'");
    EXPECT("{'type':'long','connect.name':'io.debezium.time.Date'}", "\x02", "1");
    EXPECT("{'type':'long','connect.name':'io.debezium.time.MicroDuration'}", "\x02", "1");
    EXPECT("{'type':'record','name':'V','connect.name':'io.debezium.data.VariableScaleDecimal',"
           "'fields':[{'name':'scale','type':'int'},{'name':'value','type':'bytes'}]}",
           "\x04\x04\x04\xce", "'12.30'");
}

static void malformed_data(void **state)
{
    (void)state;
    EXPECT("'string'", LONG_MAX_BYTES, "not_avro");
    EXPECT("'bytes'", "\x01", "not_avro");
    EXPECT("'string'", "\x02\xff", "bad_text");
    EXPECT("'int'", LONG_MAX_BYTES, "not_avro");
    EXPECT("'long'", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", "not_avro");
    EXPECT("'long'", "\x02\x02", "not_avro");
    EXPECT("'boolean'", "\x02", "not_avro");
    EXPECT("['null','int']", "\x04", "not_avro");
    EXPECT("{'type':'enum','name':'E','symbols':['A']}", "\x01", "not_avro");
    EXPECT("{'type':'fixed','name':'F','size':9000000000000000000}", "x", "not_avro");
    EXPECT(ARRAY("'null'"), LONG_MAX_BYTES, "too_large");
    EXPECT(ARRAY("'null'"), LONG_MIN_BYTES "\x00", "too_large");
    EXPECT("{'type':'record','name':'R','fields':[{'name':'a','type':'R'}]}", "", "too_deep");
    char decimal[2 + 167] = "\xce\x02";
    memset(decimal + 2, 1, sizeof(decimal) - 2);
    expect(DECIMAL("0"), (struct span){decimal, sizeof(decimal)}, "bad_number");
}

/* Each type has two fields of the one before, so no data at all decodes to 2^60 values. */
static void expanding_schema(void **state)
{
    (void)state;
    struct text schema CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&schema, "[{'type':'record','name':'R0','fields':[]}");
    for (int i = 1; i <= 60; i++)
        text_addf(&schema,
                  ",{'type':'record','name':'R%d','fields':"
                  "[{'name':'a','type':'R%d'},{'name':'b','type':'R%d'}]}",
                  i, i - 1, i - 1);
    text_add_char(&schema, ']');
    EXPECT(schema.p, "\x78", "too_large");
}

static void unusable_schemas(void **state)
{
    (void)state;
    EXPECT("'Absent'", "", "schema: the type Absent is not defined");
    EXPECT("[['int']]", "", "schema: a union directly contains a union");
    EXPECT("{'type':'fixed','name':'F','size':-1}", "", "schema: a fixed has a negative size");
    struct text schema CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&schema, "{'type':'fixed','name':'F','size':1,'namespace':'n%0255d'}", 0);
    EXPECT(schema.p, "", "schema: a name is longer than 255 bytes");
    text_reset(&schema);
    for (int i = 0; i <= 2000; i++)
        text_addf(&schema, "%c{'type':'fixed','name':'F%d','size':1}", i > 0 ? ',' : '[', i);
    text_add_char(&schema, ']');
    EXPECT(schema.p, "", "schema: it has more than 2,000 named types");
}

static void corpus(void **state)
{
    (void)state;
    fuzz_replay("avro", fuzz_avro, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers),
        cmocka_unit_test(times),
        cmocka_unit_test(structures),
        cmocka_unit_test(malformed_data),
        cmocka_unit_test(expanding_schema),
        cmocka_unit_test(unusable_schemas),
        cmocka_unit_test(corpus),
        cmocka_unit_test(schemas_that_java_accepts),
        cmocka_unit_test(schemas_that_libavro_accepted),
        cmocka_unit_test(debezium_types),
    };
    return cmocka_run_group_tests_name("avro", tests, NULL, NULL);
}
