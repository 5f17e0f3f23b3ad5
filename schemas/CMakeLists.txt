holdfast_room(schemas DEPENDS base config LIBS msgpack yyjson crypto)
