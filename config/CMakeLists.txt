holdfast_room(config DEPENDS base)
