# The HTTP tool of effects and breadth.
add_executable(tool_server tool_server.c)
# The load generator and the handler of peers.
add_executable(kafka_driver drivers/kafka_driver.c)
target_link_libraries(kafka_driver PRIVATE lib::rdkafka pthread m)
add_executable(exec_handler drivers/exec_handler.c)
add_library(slow_reads MODULE drivers/slow_reads.c)
set_property(TARGET kafka_driver exec_handler slow_reads APPEND PROPERTY COMPILE_DEFINITIONS _GNU_SOURCE)
add_library(effects_plugin MODULE sdk/effects_plugin.c)
target_include_directories(effects_plugin PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
target_link_libraries(effects_plugin PRIVATE holdfast_flags lib::yyjson)
add_custom_target(bench_programs DEPENDS tool_server kafka_driver exec_handler slow_reads effects_plugin)
