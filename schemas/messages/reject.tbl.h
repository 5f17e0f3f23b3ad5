/* Why a record was refused: REJECT(ID, "word in header, event and metric", "what it means"). */
REJECT(EMPTY, "empty", "the record has no value")
REJECT(TOO_LARGE, "too_large", "the record, or a part of it, is larger than allowed")
REJECT(CONTENT_TYPE, "content_type",
       "the format or content encoding is not supported on this topic; the detail names it")
REJECT(NOT_JSON, "not_json", "the value is not JSON")
REJECT(NOT_MSGPACK, "not_msgpack", "the value is not MessagePack, or holds a type that JSON lacks")
REJECT(TOO_DEEP, "too_deep", "arrays and objects are nested too deeply")
REJECT(DUPLICATE_KEY, "duplicate_key", "a key appears twice in one object")
REJECT(BAD_NUMBER, "bad_number", "a number is not finite or has too many digits")
REJECT(BAD_TEXT, "bad_text", "a string contains U+0000, a lone surrogate or bad UTF-8")
REJECT(UNKNOWN_FIELD, "unknown_field", "this type of record has no such field")
REJECT(NOT_SUPPORTED, "not_supported", "this version does not support a field or value")
REJECT(MISSING_FIELD, "missing_field", "a required field is absent")
REJECT(WRONG_TYPE, "wrong_type", "a field has the wrong type")
REJECT(OUT_OF_RANGE, "out_of_range",
       "a value is outside its limits or is not one of the allowed values")
REJECT(BAD_IDENTIFIER, "bad_identifier",
       "an identifier is too long or contains a character that is not allowed")
REJECT(BAD_TIME, "bad_time", "a time is invalid or has no zone")
REJECT(TENANT, "tenant_not_allowed", "the topic belongs to another tenant, or the tenant may not use the handler or tool")
REJECT(NOT_AVRO, "not_avro", "a source's value or key does not match its Avro schema")
REJECT(BAD_SCHEMA, "bad_schema", "a source's event names a schema that is missing, invalid or not Avro")
