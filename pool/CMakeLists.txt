holdfast_room(pool DEPENDS base config broker fence net schemas worker)

configure_file("${CMAKE_SOURCE_DIR}/cmake/holdfast.pc.in" holdfast.pc @ONLY)
install(DIRECTORY "${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast" DESTINATION include COMPONENT plugin)
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/holdfast.pc" DESTINATION share/pkgconfig COMPONENT plugin)
