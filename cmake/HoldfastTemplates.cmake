# holdfast_templates(ROOT OUTPUT): writes ROOT/LANGUAGE/PATH.in to OUTPUT as the table of cli/dev/templates.h.
# The project in C is examples/c.
function(holdfast_templates root output)
    file(GLOB_RECURSE files CONFIGURE_DEPENDS "${root}/*.in")
    foreach(name Makefile consume.c fake_tools.c handler.c invoice.conf ipam.c ipam.h produce.c provision.c
                 provision.conf subscription.c test.conf test.sh tools.c tools_test.c)
        list(APPEND files "${CMAKE_SOURCE_DIR}/examples/c/${name}")
    endforeach()
    set(rows "")
    foreach(file IN LISTS files)
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${file}")
        file(READ "${file}" text)
        string(REPLACE "@VERSION@" "${PROJECT_VERSION}" text "${text}")
        string(HEX "${text}" hex)
        string(REGEX REPLACE "(..)" "0x\\1," bytes "${hex}")
        string(REGEX REPLACE "^.*/(templates|examples)/|\\.in$" "" name "${file}")
        string(REGEX MATCH "^([^/]+)/(.+)$" _ "${name}")
        string(APPEND rows "{\"${CMAKE_MATCH_1}\", \"${CMAKE_MATCH_2}\", (const char[]){${bytes}0}},\n")
    endforeach()
    file(CONFIGURE OUTPUT "${output}" @ONLY
         CONTENT "#include \"cli/dev/templates.h\"\nconst struct template_file template_files[] = {\n@rows@{0}};\n")
endfunction()
