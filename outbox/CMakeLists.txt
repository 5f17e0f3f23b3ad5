holdfast_room(outbox DEPENDS base config broker fence net schemas worker)
