# Builds the handlers, the producer and the consumer. HOLDFAST is the folder that has include/holdfast.
HOLDFAST ?= $(shell dirname "$$(realpath "$$(command -v holdfast)")")/..
CFLAGS ?= -O1 -Wall -Wextra
INCLUDES = -I"$(HOLDFAST)/include"

ifeq ($(shell pkg-config --exists 'yyjson >= 0.8' && echo yes),yes)
JSON = $(shell pkg-config --cflags --libs yyjson)
else # use the copy that comes with holdfast
JSON_OBJECT = yyjson.o
JSON = -I"$(HOLDFAST)/share/holdfast/yyjson" yyjson.o
endif

all: order.so subscription.so handler.so produce consume

.PHONY: all test
test: order.so subscription.so
	sh test.sh

%.so: %.c $(JSON_OBJECT)
	$(CC) $(CFLAGS) $(INCLUDES) -shared -fPIC -o $@ $< $(JSON)

# The same handler as a program, for kind = exec.
order: order.c $(JSON_OBJECT)
	$(CC) $(CFLAGS) $(INCLUDES) -o $@ $< $(JSON)

produce: produce.c client.h
	$(CC) $(CFLAGS) -o $@ $< -lrdkafka

consume: consume.c client.h $(JSON_OBJECT)
	$(CC) $(CFLAGS) -o $@ $< $(JSON) -lrdkafka

# Without forced inlining, it compiles several times faster.
yyjson.o:
	$(CC) $(CFLAGS) -Dyyjson_inline=inline -fPIC -c "$(HOLDFAST)/share/holdfast/yyjson/yyjson.c"
