// holdfast man: holdfast(1) in roff, from the command table.
#include <ctype.h>

#include "cli/command.h"
#include "cli/commands.h"

static void print_escaped(const char *text)
{
    fputs("\\&", stdout); // a leading dot must not start a request
    for (; *text != '\0'; text++) {
        if (*text == '\\')
            fputs("\\e", stdout);
        else if (*text == '-')
            fputs("\\-", stdout);
        else if (*text == '\'')
            fputs("\\(aq", stdout);
        else if (*text == '\n' && text[1] != '\0')
            fputs("\n\\&", stdout);
        else
            putchar(*text);
    }
}

static void print_between(const char *before, const char *text, const char *after)
{
    if (text == NULL)
        return;
    fputs(before, stdout);
    print_escaped(text);
    fputs(after, stdout);
}

static void print_options(const struct option_row *row)
{
    for (; row != NULL && row->name != NULL; row++) {
        puts(".TP");
        if (row->letter != 0)
            printf("\\fB\\-%c\\fR, ", row->letter);
        print_between("\\fB\\-\\-", row->name, "\\fR");
        print_between(" \\fI", row->value, "\\fR");
        print_between("\n", row->sentence, "\n");
    }
}

int command_man(struct invocation *inv)
{
    (void)inv;
    puts(".TH HOLDFAST 1 \"\" \"holdfast " HOLDFAST_VERSION "\"\n.nh\n.ad l\n"
         ".SH NAME\nholdfast \\- a durable task runner on Kafka and PostgreSQL\n"
         ".SH SYNOPSIS\n.B holdfast\nCOMMAND [OPTIONS] [ARGUMENTS]\n"
         ".SH COMMON OPTIONS");
    print_options(command_common_options);
    for (const struct command *c = command_table; c->name != NULL; c++) {
        print_between(".SH ", c->section, "\n");
        printf(".SS holdfast %s %s\n%c", c->name, c->arguments, toupper(*c->sentence));
        print_between("", c->sentence + 1, ".\n");
        print_between("", c->detail, "\n");
        print_options(c->options);
        for (const struct example_row *e = c->examples; e->line != NULL; e++) {
            print_between(".PP\n.EX\n# ", e->says, "\n");
            print_between("", e->line, "\n.EE\n");
        }
    }
    print_between(".SH EXIT STATUS\n.nf\n", help_exit_codes, ".fi\n");
    puts(".SH ENVIRONMENT\n"
         ".TP\n.B HOLDFAST_CONFIG\nThe configuration file.\n"
         ".TP\n.BI HOLDFAST_ SECTION_NAME\nSets an option; see holdfast config docs.\n"
         "With the suffix _FILE, names a file that holds the value.");
    return EXIT_HOLDS;
}
