// The FILE of holdfast submit. It is read twice, so that one invalid record prevents the whole
// submission. Both functions print their own errors and progress to standard error.
#ifndef HOLDFAST_CLI_COMMANDS_SUBMIT_FILE_H
#define HOLDFAST_CLI_COMMANDS_SUBMIT_FILE_H

#include <stdio.h>

#include "admin/admin.h"

// Set the name ("-": standard input) and zero the rest.
struct submit_file {
    const char *name;
    FILE *input;
    off_t start;        // of the records in `input`; negative for a pipe
    struct text buffer; // a pipe's records, until they outgrow memory
    FILE *spool;        // and after that
    size_t count;
};

MUST_CHECK bool submit_file_check(struct submit_file *f, const struct config *cfg,
                                  const char *dedup);
// `check_order`: sends nothing unless admin_submit_knows_order() holds for every record.
MUST_CHECK bool submit_file_send(struct submit_file *f, struct submission *s, bool check_order);
void submit_file_close(struct submit_file *f);

#endif
