holdfast_room(fence DEPENDS base config schemas db LIBS hiredis ssl crypto)
