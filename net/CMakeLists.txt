holdfast_room(net DEPENDS base config LIBS crypto curl microhttpd)
