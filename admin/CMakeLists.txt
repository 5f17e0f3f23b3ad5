holdfast_room(admin DEPENDS base config schemas broker fence pool)
