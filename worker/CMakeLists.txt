holdfast_room(worker DEPENDS base config schemas LIBS ssl crypto)
