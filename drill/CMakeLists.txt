holdfast_room(drill DEPENDS base config net schemas db broker fence)
