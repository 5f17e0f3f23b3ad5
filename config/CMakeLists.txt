holdfast_room(config DEPENDS base LIBS crypto)
