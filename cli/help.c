// Help at every level and docs/reference/cli.md, both printed from the command table.
#include "cli/command.h"

#include <ctype.h>
#include <string.h>

#include "config/document.h"

enum { COLUMN = 28, WIDTH = 100 };

// What the author of an application needs. Every other command is advanced.
static const char *const common_commands[] = {
    "init",     "up",         "run",     "submit", "wait",         "status", "list",
    "failures", "show",       "steps",   "cancel", "retry",        "signal", "op list",
    "op show",  "op resolve", "migrate", "replay", "topics apply", "doctor",
};

static bool is_common(const struct command *c)
{
    for (size_t i = 0; i < sizeof common_commands / sizeof *common_commands; i++)
        if (strcmp(c->name, common_commands[i]) == 0)
            return true;
    return false;
}

const char help_exit_codes[] =
    "Exit codes: 0 success; 1 the request was refused, or a run or check failed;\n"
    "            2 usage or configuration error, or a service is unavailable.\n";

static void print_row(FILE *out, const struct option_row *row)
{
    char left[128];
    int n = row->letter != 0 ? snprintf(left, sizeof left, "  -%c, --%s", row->letter, row->name)
                             : snprintf(left, sizeof left, "      --%s", row->name);
    if (row->value != NULL && n > 0 && (size_t)n < sizeof left)
        snprintf(left + n, sizeof left - (size_t)n, " %s", row->value);
    if (strlen(left) > COLUMN)
        fprintf(out, "%s\n%*s  %s\n", left, COLUMN, "", row->sentence);
    else
        fprintf(out, "%-*s  %s\n", COLUMN, left, row->sentence);
}

static void print_options(FILE *out, const struct option_row *rows)
{
    for (; rows != NULL && rows->name != NULL; rows++)
        print_row(out, rows);
}

static void print_sentence(FILE *out, const struct command *c)
{
    char left[96];
    snprintf(left, sizeof left, "  %s%s%s", c->name, *c->arguments ? " " : "", c->arguments);
    fprintf(out, "%-*s  %s\n", COLUMN, left, c->sentence);
}

// The sentence as a sentence.
static void print_capital(FILE *out, const struct command *c)
{
    int first = c->sentence[0];
    fprintf(out, "%c%s.\n", first >= 'a' && first <= 'z' ? first - 'a' + 'A' : first,
            c->sentence + 1);
}

// Whether the overview already names this command's first word, of this length.
static bool is_named(const struct command *c, size_t length)
{
    for (const struct command *other = command_table; other->name != NULL; other++)
        if ((other < c || is_common(other)) && strncmp(other->name, c->name, length + 1) == 0)
            return true;
    return false;
}

static void print_advanced_names(FILE *out)
{
    size_t column = WIDTH;
    fputs("\nAdvanced commands and groups:", out);
    for (const struct command *c = command_table; c->name != NULL; c++) {
        size_t length = strcspn(c->name, " ");
        if (is_named(c, length))
            continue;
        if (column + length + 2 > WIDTH) {
            fputc('\n', out);
            column = 0;
        }
        fprintf(out, "  %.*s", (int)length, c->name);
        column += length + 2;
    }
    fputc('\n', out);
}

void help_configuration(FILE *out)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    config_print_common(&t);
    fwrite(t.p, 1, t.n, out);
}

void help_overview(FILE *out, bool all)
{
    fprintf(out,
            "holdfast %s: a durable task runner on Kafka and PostgreSQL\n\n"
            "usage: holdfast COMMAND [OPTIONS] [ARGUMENTS]\n",
            HOLDFAST_VERSION);
    const char *section = NULL;
    for (const struct command *c = command_table; c->name != NULL; c++) {
        if (c->section != NULL)
            section = c->section;
        if (!all && !is_common(c))
            continue;
        if (section != NULL)
            fprintf(out, "\n%s:\n", section);
        section = NULL;
        print_sentence(out, c);
    }
    if (!all)
        print_advanced_names(out);
    fputs("\nCommands marked (operator) need a database login with the operator role.\n", out);
    fprintf(out, "\nCommon options:\n");
    print_options(out, command_common_options);
    fprintf(out, "  -V, --version%*s  print the version\n\n", COLUMN - 15, "");
    fprintf(
        out,
        "Example, in an empty folder:\n"
        "  holdfast init python        write app.py with the task expense, and print the next steps\n"
        "  holdfast up app.py          run it; then, in another terminal:\n"
        "  holdfast submit --task e1 --handler expense --input '{\"cents\": 500}' --wait\n\n"
        "More help:\n"
        "  holdfast COMMAND --help     show a command's options and examples, or a group's commands\n"
        "  holdfast help --all         describe every command\n"
        "  holdfast help options       describe the common configuration options\n\n%s",
        help_exit_codes);
}

void help_group(FILE *out, const char *group)
{
    size_t n = strlen(group);
    fprintf(out, "usage: holdfast %s COMMAND\n\ncommands:\n", group);
    for (const struct command *c = command_table; c->name != NULL; c++)
        if (strncmp(c->name, group, n) == 0 && c->name[n] == ' ')
            print_sentence(out, c);
    fprintf(out, "\nholdfast %s COMMAND --help shows examples.\n", group);
}

void help_command(FILE *out, const struct command *c)
{
    fprintf(out, "usage: holdfast %s [OPTIONS]%s%s\n\n", c->name, *c->arguments ? " " : "",
            c->arguments);
    print_capital(out, c);
    if (c->detail != NULL)
        fprintf(out, "\n%s\n", c->detail);
    fprintf(out, "\noptions:\n");
    for (size_t i = 0; command_option(c, i) != NULL; i++)
        print_row(out, command_option(c, i));
    if (c->examples != NULL && c->examples->line != NULL) {
        fprintf(out, "\nexamples:\n");
        for (const struct example_row *e = c->examples; e->line != NULL; e++)
            fprintf(out, "  %s\n      %s\n", e->line, e->says);
    }
    fprintf(out, "\n%s", help_exit_codes);
}

// A table cell: a bar would end it.
static void cell(FILE *out, const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '|')
            fputc('\\', out);
        fputc(*text, out);
    }
}

static void markdown_options(FILE *out, const struct option_row *rows)
{
    for (; rows != NULL && rows->name != NULL; rows++) {
        fputs("| `", out);
        if (rows->letter != 0)
            fprintf(out, "-%c`, `", rows->letter);
        fprintf(out, "--%s", rows->name);
        if (rows->value != NULL) {
            fputc(' ', out);
            cell(out, rows->value);
        }
        fputs("` | ", out);
        cell(out, rows->sentence);
        fputs(" |\n", out);
    }
}

// A table that links to the sections of the common commands.
static void markdown_common(FILE *out)
{
    fputs("Most work needs only these commands. The others are advanced.\n\n"
          "| command | |\n|---|---|\n",
          out);
    for (const struct command *c = command_table; c->name != NULL; c++) {
        if (!is_common(c))
            continue;
        char title[96];
        snprintf(title, sizeof title, "%s%s%s", c->name, *c->arguments ? " " : "", c->arguments);
        fprintf(out, "| [`%s`](#holdfast-", c->name);
        for (const char *p = title; *p != '\0'; p++)
            if (isalnum((unsigned char)*p) || strchr(" _-", *p) != NULL)
                fputc(*p == ' ' ? '-' : tolower((unsigned char)*p), out);
        fputs(") | ", out);
        cell(out, c->sentence);
        fputs(" |\n", out);
    }
    fputc('\n', out);
}

void help_markdown(FILE *out)
{
    fputs("# Commands\n\n"
          "Generated by `holdfast docs` from `cli/table.c`.\n\n",
          out);
    markdown_common(out);
    fprintf(out, "%s\n", help_exit_codes);
    fputs("\nCommon options:\n\n| option | |\n|---|---|\n", out);
    markdown_options(out, command_common_options);
    for (const struct command *c = command_table; c->name != NULL; c++) {
        if (c->section != NULL)
            fprintf(out, "\n## %s\n", c->section);
        fprintf(out, "\n### holdfast %s%s%s\n\n", c->name, *c->arguments ? " " : "", c->arguments);
        print_capital(out, c);
        if (c->detail != NULL)
            fprintf(out, "\n%s\n", c->detail);
        if (c->options != NULL && c->options->name != NULL) {
            fputs("\n| option | |\n|---|---|\n", out);
            markdown_options(out, c->options);
        }
        if (c->examples == NULL || c->examples->line == NULL)
            continue;
        fputs("\n```sh\n", out);
        for (const struct example_row *e = c->examples; e->line != NULL; e++)
            fprintf(out, "# %s\n%s\n", e->says, e->line);
        fputs("```\n", out);
    }
}
