# The SQL of schemas/sql as bytes inside of the program, in the order in which a migration runs it.
#
# Included as a module it defines holdfast_embed_sql(OUTPUT); run as a script (cmake -P) it writes the C file:
#     cmake -DSQL_DIR=… -DOUTPUT=… -P HoldfastSql.cmake
set(HOLDFAST_SQL_SCRIPT "${CMAKE_CURRENT_LIST_FILE}")

function(holdfast_embed_sql output)
    file(GLOB_RECURSE inputs CONFIGURE_DEPENDS "${CMAKE_SOURCE_DIR}/schemas/sql/*.sql")
    # A renamed file keeps its timestamp, so the output also depends on the list of names.
    file(CONFIGURE OUTPUT "${output}.inputs" CONTENT "${inputs}" @ONLY)
    add_custom_command(
        OUTPUT "${output}"
        COMMAND "${CMAKE_COMMAND}" "-DSQL_DIR=${CMAKE_SOURCE_DIR}/schemas/sql" "-DOUTPUT=${output}"
            -P "${HOLDFAST_SQL_SCRIPT}"
        DEPENDS ${inputs} "${output}.inputs"
            "${CMAKE_SOURCE_DIR}/schemas/sql/functions/ORDER" "${CMAKE_SOURCE_DIR}/schemas/sql/planner.txt"
            "${HOLDFAST_SQL_SCRIPT}"
        COMMENT "Embedding schemas/sql"
        VERBATIM)
    # The plain library and the one with stop points both compile it: one command makes it for both.
    add_custom_target(embedded_sql DEPENDS "${output}")
endfunction()

# Paths relative to SQL_DIR, in order: roles.sql, tables/V*.sql, transitions.sql, functions/ as ORDER says, views/*.sql,
# indexes.sql, grants.sql.
function(holdfast_sql_files result)
    file(GLOB tables RELATIVE "${SQL_DIR}" "${SQL_DIR}/tables/V*.sql")
    file(GLOB views RELATIVE "${SQL_DIR}" "${SQL_DIR}/views/*.sql")
    list(SORT tables)
    list(SORT views)
    file(STRINGS "${SQL_DIR}/functions/ORDER" lines ENCODING UTF-8)
    set(functions "")
    foreach(line IN LISTS lines)
        string(REGEX REPLACE "#.*" "" line "${line}")
        string(STRIP "${line}" line)
        if(line)
            list(APPEND functions "functions/${line}")
        endif()
    endforeach()
    set(files roles.sql ${tables} transitions.sql ${functions} ${views} indexes.sql grants.sql)
    foreach(name IN LISTS files)
        if(NOT EXISTS "${SQL_DIR}/${name}")
            message(FATAL_ERROR "schemas/sql/${name} is missing (functions/ORDER names it, or an installation needs it)")
        endif()
    endforeach()
    set(${result} "${files}" PARENT_SCOPE)
endfunction()

function(holdfast_write_sql)
    holdfast_sql_files(files)
    set(arrays "")
    set(rows "")
    set(digests "")
    set(n 0)
    file(STRINGS "${SQL_DIR}/planner.txt" blocks REGEX "^@")
    list(REVERSE blocks) # a block may use earlier ones
    foreach(name IN LISTS files)
        file(READ "${SQL_DIR}/${name}" sql)
        foreach(block IN LISTS blocks)
            string(REGEX MATCH "^([^ ]+) (.*)" block "${block}")
            string(REPLACE "${CMAKE_MATCH_1}" "${CMAKE_MATCH_2}" sql "${sql}")
        endforeach()
        string(SHA256 digest "${sql}")
        string(LENGTH "${sql}" size)
        # One C string literal a line. Question marks could form trigraphs.
        foreach(special IN ITEMS "\\" "\"" "?")
            string(REPLACE "${special}" "\\${special}" sql "${sql}")
        endforeach()
        string(REPLACE "\n" "\\n\"\n\"" sql "${sql}")
        string(APPEND arrays "static const char file_${n}[] =\n\"${sql}\";\n")
        string(APPEND rows "    {\"${name}\", file_${n}, ${size}, \"${digest}\"},\n")
        string(APPEND digests "${name} ${digest}\n")
        math(EXPR n "${n} + 1")
    endforeach()
    string(SHA256 whole "${digests}")
    set(text "/* Written by cmake/HoldfastSql.cmake from schemas/sql. */\n#include \"db/embedded_sql.h\"\n\n")
    string(APPEND text "#pragma GCC diagnostic ignored \"-Woverlength-strings\"\n\n")
    string(APPEND text "${arrays}\nconst struct embedded_sql embedded_sql[] = {\n${rows}};\n")
    string(APPEND text "const size_t n_embedded_sql = ${n};\nconst char embedded_sql_digest[] = \"${whole}\";\n")
    file(WRITE "${OUTPUT}" "${text}")
endfunction()

if(CMAKE_SCRIPT_MODE_FILE STREQUAL CMAKE_CURRENT_LIST_FILE)
    holdfast_write_sql()
endif()
