holdfast_room(base LIBS icu)
