# Example programs: the payment service of the demo.
add_executable(payments payments/payments.c)
target_link_libraries(payments PRIVATE holdfast_flags lib::microhttpd)

# Users build the plugin through pkg-config. This target applies the project's warnings to it.
add_library(primes MODULE plugin/primes.c)
target_include_directories(primes PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
target_link_libraries(primes PRIVATE holdfast_flags)

# The same for the project of `holdfast init c`, which users build with its Makefile.
add_library(invoice_example OBJECT c/handler.c c/produce.c c/consume.c c/subscription.c)
target_include_directories(invoice_example PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
target_link_libraries(invoice_example PRIVATE holdfast_flags lib::yyjson lib::msgpack lib::rdkafka)

# The tests take its saga through faults, as a plugin and as a program, with this build's sanitizers.
add_library(order_plugin MODULE c/order.c)
add_executable(order_program c/order.c)
foreach(target order_plugin order_program)
    target_include_directories(${target} PRIVATE "${CMAKE_SOURCE_DIR}/sdk/c/include")
    target_link_libraries(${target} PRIVATE holdfast_flags lib::yyjson)
endforeach()

# That Makefile finds these files beside the program's folder, in an installation and in a build.
file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE "${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast" "${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast/*.h")
foreach(header IN LISTS headers)
    configure_file("${CMAKE_SOURCE_DIR}/sdk/c/include/holdfast/${header}" "${CMAKE_BINARY_DIR}/include/holdfast/${header}" COPYONLY)
endforeach()
if(TARGET yyjson_source)
    file(COPY "${HOLDFAST_DEPS}/yyjson/" DESTINATION "${CMAKE_BINARY_DIR}/share/holdfast/yyjson")
    install(DIRECTORY "${HOLDFAST_DEPS}/yyjson/" DESTINATION share/holdfast/yyjson COMPONENT plugin)
endif()
