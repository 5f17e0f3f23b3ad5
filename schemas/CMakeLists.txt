holdfast_room(schemas DEPENDS base config LIBS avro msgpack yyjson crypto)
