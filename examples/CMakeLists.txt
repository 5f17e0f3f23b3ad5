# Example programs: the payment service of the demo.
add_executable(payments payments/payments.c)
target_link_libraries(payments PRIVATE holdfast_flags lib::microhttpd)

# Users build the plugin through pkg-config. This target applies the project's warnings to it.
add_library(primes MODULE plugin/primes.c)
target_include_directories(primes PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
target_link_libraries(primes PRIVATE holdfast_flags)

# The same for the project of `holdfast init c`, which users build with its Makefile.
add_library(c_example OBJECT c/consume.c c/fake_tools.c c/handler.c c/ipam.c c/produce.c c/provision.c c/subscription.c c/tools.c)
target_include_directories(c_example PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
target_link_libraries(c_example PRIVATE holdfast_flags lib::yyjson lib::msgpack lib::rdkafka)
if(HOLDFAST_TESTS)
    target_sources(c_example PRIVATE c/tools_test.c)
    target_link_libraries(c_example PRIVATE lib::cmocka)
endif()

# That Makefile finds these files beside the program's folder, in an installation and in a build.
file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE "${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast" "${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast/*.h")
foreach(header IN LISTS headers)
    configure_file("${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast/${header}" "${CMAKE_BINARY_DIR}/include/holdfast/${header}" COPYONLY)
endforeach()
if(TARGET yyjson_source)
    file(COPY "${HOLDFAST_DEPS}/yyjson/" DESTINATION "${CMAKE_BINARY_DIR}/share/holdfast/yyjson")
    install(DIRECTORY "${HOLDFAST_DEPS}/yyjson/" DESTINATION share/holdfast/yyjson COMPONENT plugin)
endif()
