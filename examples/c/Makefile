# Builds the plugins, the producer and the consumer. HOLDFAST is the folder that has include/holdfast.
HOLDFAST ?= $(shell dirname "$$(realpath "$$(command -v holdfast)")")/..
CFLAGS ?= -O1 -Wall -Wextra

ifeq ($(shell pkg-config --exists 'yyjson >= 0.8' && echo yes),yes)
JSON_FLAGS = $(shell pkg-config --cflags yyjson)
JSON = $(shell pkg-config --libs yyjson)
else # use the copy that comes with holdfast. Without forced inlining, it compiles several times faster.
JSON_FLAGS = -I"$(HOLDFAST)/share/holdfast/yyjson" -Dyyjson_inline=inline
JSON_OBJECT = yyjson.o
endif
COMPILE = $(CC) $(CFLAGS) -I"$(HOLDFAST)/include" $(JSON_FLAGS) -pthread -fPIC
KAFKA = -lrdkafka $(shell pkg-config --libs msgpack-c 2>/dev/null || pkg-config --libs msgpack)

all: provision.so handler.so produce consume

.PHONY: all test unit
test: test.so
	sh test.sh

unit: tools_test
	./tools_test

provision.so provision: provision.o tools.o ipam.o $(JSON_OBJECT)
handler.so: handler.o $(JSON_OBJECT)
# The handlers with other tools.
test.so: provision.o subscription.o fake_tools.o $(JSON_OBJECT)

%.so:
	$(COMPILE) -shared -o $@ $^ $(JSON)

# The same code as a program, for worker.NAME.command.
provision:
	$(COMPILE) -o $@ $^ $(JSON)

tools_test: tools_test.o ipam.o $(JSON_OBJECT)
	$(COMPILE) -o $@ $^ $(JSON) -lcmocka

produce consume: %: %.o $(JSON_OBJECT)
	$(COMPILE) -o $@ $^ $(JSON) $(KAFKA)

%.o: %.c
	$(COMPILE) -c $<

tools.o tools_test.o ipam.o: ipam.h
tools_test.o: tools.c

yyjson.o:
	$(COMPILE) -c "$(HOLDFAST)/share/holdfast/yyjson/yyjson.c"
