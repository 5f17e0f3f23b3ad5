# Example programs: the payment service of the demo.
add_executable(payments payments/payments.c)
target_link_libraries(payments PRIVATE holdfast_flags lib::microhttpd)

# Users build the plugin through pkg-config. This target applies the project's warnings to it.
add_library(primes MODULE plugin/primes.c)
target_include_directories(primes PRIVATE "${CMAKE_SOURCE_DIR}/pool/include")
target_link_libraries(primes PRIVATE holdfast_flags)
