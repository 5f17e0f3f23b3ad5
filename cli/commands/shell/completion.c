// holdfast completion: scripts for bash, zsh and fish, from the command table.
//
// Each script is one switch over the words before the cursor. The shells differ only in syntax.
#include <string.h>

#include "base/check.h"
#include "cli/command.h"
#include "cli/commands.h"

static const struct shell {
    const char *name, *head;
    const char *before_pattern, *before_words, *after_words;
    const char *wildcard;  // closes the quoted pattern
    const char *separator; // between a word and its description; NULL: no descriptions
    const char *tail;
} shells[] = {
    {"bash",
     "_holdfast() {\n"
     "    local -a found=()\n"
     "    case \"${COMP_WORDS[*]:1:COMP_CWORD-1} \" in\n",
     "    ", ") found=(", " ) ;;\n", "'*", NULL,
     "    esac\n"
     "    local word=${COMP_WORDS[COMP_CWORD]}\n"
     "    [[ ${found[0]-} == -* && $word != -* ]] && return\n"
     "    mapfile -t COMPREPLY < <(compgen -W \"${found[*]}\" -- \"$word\")\n"
     "}\n"
     "complete -F _holdfast -o default holdfast\n"},
    {"zsh",
     "#compdef holdfast\n"
     "_holdfast() {\n"
     "    local -a found\n"
     "    case \"${words[2,CURRENT-1]} \" in\n",
     "    ", ") found=(", " ) ;;\n", "'*", ":",
     "    esac\n"
     "    if [[ $found[1] == -* && $PREFIX != -* ]]; then _files\n"
     "    else _describe holdfast found; fi\n"
     "}\n"
     "if [[ $funcstack[1] == _holdfast ]]; then _holdfast\n"
     "else compdef _holdfast holdfast; fi\n"},
    {"fish",
     "function __holdfast\n"
     "    set -l words (commandline -opc)\n"
     "    set -l word (commandline -ct)\n"
     "    set -l found\n"
     "    switch \"$words[2..-1] \"\n",
     "    case ", "; set found", "\n", "*'", "\t",
     "    end\n"
     "    if string match -q -- '-*' \"$found[1]\"; and not string match -q -- '-*' \"$word\"\n"
     "        __fish_complete_path \"$word\"\n"
     "    else\n"
     "        printf '%s\\n' $found\n"
     "    end\n"
     "end\n"
     "complete -c holdfast -f -a '(__holdfast)'\n"},
};

static void print_word(const struct shell *shell, const char *prefix, const char *word,
                       const char *description)
{
    printf(" '%s%.*s", prefix, (int)strcspn(word, " "), word);
    if (shell->separator != NULL) {
        fputs(shell->separator, stdout);
        for (const char *c = description; *c != '\0'; c++) {
            if (*c == '\'')
                fputs("'\\'", stdout);
            putchar(*c);
        }
    }
    putchar('\'');
}

static bool same_first_word(const struct command *a, const struct command *b)
{
    return strncmp(a->name, b->name, strcspn(a->name, " ") + 1) == 0;
}

static bool is_first_of_group(const struct command *c)
{
    const struct command *first = command_table;
    while (!same_first_word(first, c))
        first++;
    return first == c;
}

static void print_script(const struct shell *shell)
{
    printf("%s%s' '%s", shell->head, shell->before_pattern, shell->before_words);
    for (const struct command *c = command_table; c->name != NULL; c++)
        if (is_first_of_group(c))
            print_word(shell, "", c->name, strchr(c->name, ' ') ? "command group" : c->sentence);
    print_word(shell, "--", "help", "list the commands");
    print_word(shell, "--", "version", "print the version");
    fputs(shell->after_words, stdout);

    for (const struct command *c = command_table; c->name != NULL; c++) {
        int group = (int)strcspn(c->name, " ");
        if (c->name[group] == ' ' && is_first_of_group(c)) {
            printf("%s'%.*s '%s", shell->before_pattern, group, c->name, shell->before_words);
            for (const struct command *member = c; member->name != NULL; member++)
                if (same_first_word(c, member))
                    print_word(shell, "", member->name + group + 1, member->sentence);
            fputs(shell->after_words, stdout);
        }
        printf("%s'%s %s%s", shell->before_pattern, c->name, shell->wildcard, shell->before_words);
        const struct option_row *option;
        for (size_t i = 0; (option = command_option(c, i)) != NULL; i++)
            print_word(shell, "--", option->name, option->sentence);
        fputs(shell->after_words, stdout);
    }
    fputs(shell->tail, stdout);
}

int command_completion(struct invocation *inv)
{
    for (size_t i = 0; i < COUNT_OF(shells); i++)
        if (strcmp(invocation_argument(inv, 0), shells[i].name) == 0) {
            print_script(&shells[i]);
            return EXIT_HOLDS;
        }
    return say_usage(inv, "the shell must be bash, zsh or fish");
}
