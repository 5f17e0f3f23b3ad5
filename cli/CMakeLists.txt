# The program: holdfast, and where tests are built holdfast-test with stop points. Everything but main is a room, so
# that unit tests can link it.
include(HoldfastTemplates)
holdfast_templates("${CMAKE_CURRENT_SOURCE_DIR}/dev/templates" "${CMAKE_CURRENT_BINARY_DIR}/templates.c")
holdfast_room(cli DEPENDS base config net schemas db broker fence worker pool outbox admin console drill
              GENERATED "${CMAKE_CURRENT_BINARY_DIR}/templates.c")

add_executable(holdfast main.c)
target_link_libraries(holdfast PRIVATE room_cli)
if(HOLDFAST_BUNDLED) # only shared libraries call it, so the linker would leave it in its archive
    target_sources(holdfast PRIVATE ../net/authorities.c)
endif()
install(TARGETS holdfast RUNTIME DESTINATION bin)

# Installs the output of `holdfast ARGUMENTS` as DESTINATION/NAME.
function(install_output arguments destination name)
    set(output "${CMAKE_CURRENT_BINARY_DIR}/${name}.out")
    install(CODE "execute_process(COMMAND \"$<TARGET_FILE:holdfast>\" ${arguments} OUTPUT_FILE \"${output}\")")
    install(FILES "${output}" DESTINATION "${destination}" RENAME "${name}")
endfunction()
install_output("completion bash" share/bash-completion/completions holdfast)
install_output("completion zsh" share/zsh/site-functions _holdfast)
install_output("completion fish" share/fish/vendor_completions.d holdfast.fish)
install_output("man" share/man/man1 holdfast.1)

if(HOLDFAST_TESTS)
    add_executable(holdfast-test main.c)
    target_link_libraries(holdfast-test PRIVATE room_cli_test)
endif()
