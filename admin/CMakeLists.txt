holdfast_room(admin DEPENDS base config schemas db broker fence pool LIBS csv)
