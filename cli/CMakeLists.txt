# The program: holdfast, and where tests are built holdfast-test with stop points. Everything but main is a room, so
# that unit tests can link it.
holdfast_room(cli DEPENDS base config net schemas db broker fence worker pool outbox admin console drill)

add_executable(holdfast main.c)
target_link_libraries(holdfast PRIVATE room_cli)
install(TARGETS holdfast RUNTIME DESTINATION bin)
install(FILES "${CMAKE_SOURCE_DIR}/config/holdfast.conf" DESTINATION share/doc/holdfast/examples OPTIONAL)
install(DIRECTORY "${CMAKE_SOURCE_DIR}/docs/" DESTINATION share/doc/holdfast OPTIONAL
        FILES_MATCHING PATTERN "*.md")
install(CODE "execute_process(COMMAND \"$<TARGET_FILE:holdfast>\" completion bash
    OUTPUT_FILE \"${CMAKE_CURRENT_BINARY_DIR}/holdfast.bash\")")
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/holdfast.bash" DESTINATION share/bash-completion/completions
        RENAME holdfast)

if(HOLDFAST_TESTS)
    add_executable(holdfast-test main.c)
    target_link_libraries(holdfast-test PRIVATE room_cli_test)
endif()
