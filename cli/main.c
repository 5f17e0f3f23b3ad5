// The program. Everything it can do is a row in table.c.
#include "base/memory.h"
#include "cli/command.h"

int main(int argc, char **argv)
{
    memory_tune();
    return command_main(argc, argv);
}
