holdfast_room(net DEPENDS base config LIBS crypto ssl curl microhttpd)
