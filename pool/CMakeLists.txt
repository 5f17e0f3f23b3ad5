holdfast_room(pool DEPENDS base config broker fence net schemas worker)

configure_file("${CMAKE_SOURCE_DIR}/cmake/holdfast.pc.in" holdfast.pc @ONLY)
install(DIRECTORY include/holdfast DESTINATION include COMPONENT plugin)
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/holdfast.pc" DESTINATION share/pkgconfig COMPONENT plugin)
