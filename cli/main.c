// The program. Everything it can do is a row in table.c.
#include "base/c_locale.h"
#include "base/cgroup.h"
#include "base/memory.h"
#include "cli/command.h"
#include "cli/installation.h"

int main(int argc, char **argv)
{
    (void)c_locale_enter();
    memory_tune();
    cgroup_init();
    installation_configure_libraries();
    return command_main(argc, argv);
}
