# Language level, warnings and hardening of every room; asserts (CHECK) stay on in release.
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

add_library(holdfast_flags INTERFACE)
target_compile_definitions(holdfast_flags INTERFACE _GNU_SOURCE HOLDFAST_VERSION="${PROJECT_VERSION}")
target_include_directories(holdfast_flags INTERFACE "${CMAKE_SOURCE_DIR}")
target_compile_options(holdfast_flags INTERFACE
    -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wswitch-enum -Wstrict-prototypes -Wvla -Wformat=2
    -Werror -fno-common -fno-omit-frame-pointer -fstack-protector-strong -fvisibility=hidden)
# librdkafka's RD_KAFKA_V_… check their arguments' types with statement expressions, which both compilers know.
target_compile_options(holdfast_flags INTERFACE $<$<C_COMPILER_ID:Clang>:-Wno-gnu-statement-expression>)
target_link_options(holdfast_flags INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack)
set(THREADS_PREFER_PTHREAD_FLAG ON)
find_package(Threads REQUIRED)
target_link_libraries(holdfast_flags INTERFACE Threads::Threads ${CMAKE_DL_LIBS})
if(HOLDFAST_BUNDLED)
    target_compile_definitions(holdfast_flags INTERFACE HOLDFAST_BUNDLED)
    target_link_libraries(holdfast_flags INTERFACE rt) # part of libc since glibc 2.34
endif()

if(SANITIZE)
    target_compile_options(holdfast_flags INTERFACE -fsanitize=${SANITIZE} -fno-sanitize-recover=all -g1
        $<IF:$<C_COMPILER_ID:GNU>,-Og,-O1>)
    # Instrumentation misleads gcc's flow analysis. The release build keeps these warnings.
    if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
        target_compile_options(holdfast_flags INTERFACE -Wno-maybe-uninitialized -Wno-format-truncation -Wno-format-overflow
            -Wno-stringop-overflow -Wno-stringop-overread -Wno-stringop-truncation -Wno-array-bounds -Wno-nonnull)
        # Compiling inline checks costs more than they save in the tests.
        target_compile_options(holdfast_flags INTERFACE --param=asan-instrumentation-with-call-threshold=0)
    endif()
    target_link_options(holdfast_flags INTERFACE -fsanitize=${SANITIZE})
    # gold links the test programs in half the time.
    include(CheckLinkerFlag)
    check_linker_flag(C -fuse-ld=gold HAVE_GOLD)
    if(HAVE_GOLD AND SANITIZE STREQUAL "address,undefined")
        target_link_options(holdfast_flags INTERFACE -fuse-ld=gold)
    endif()
elseif(CMAKE_BUILD_TYPE STREQUAL "Release")
    include(CheckCCompilerFlag)
    check_c_compiler_flag(-fcf-protection HAVE_CF_PROTECTION) # x86 only
    target_compile_options(holdfast_flags INTERFACE -O2 -g -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2
        -fstack-clash-protection $<$<BOOL:${HAVE_CF_PROTECTION}>:-fcf-protection>)
    string(REPLACE "-O3" "" CMAKE_C_FLAGS_RELEASE "${CMAKE_C_FLAGS_RELEASE}")
    string(REPLACE "-DNDEBUG" "" CMAKE_C_FLAGS_RELEASE "${CMAKE_C_FLAGS_RELEASE}")
endif()
