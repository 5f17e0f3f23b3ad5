holdfast_room(drill DEPENDS base config net schemas broker fence)
