/* The implementation of flow.h. A file may use only those above it. Each begins by including
 * flow.h, so that an editor can read it alone.
 *
 * An invocation loads the run's history into one record for each name. It then executes the handler
 * in one or more passes, each with its own actions and memory. The last pass advances the run and
 * yields the decision. The passes before it repeat earlier ones, to verify that the code still
 * names the same actions. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_IMPLEMENTATION_H
#define HOLDFAST_FLOW_IMPLEMENTATION_H

/* Programs may rely on these, and may use the names that other system headers declare. */
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

// clang-format off
#include "memory.h"     /* allocation, texts and hash tables */
#include "json.h"       /* reading and writing JSON */
#include "model.h"      /* invocations, records, passes and actions */
#include "values.h"     /* the getters */
#include "format.h"     /* hf_format() and hf_json() */
#include "skipping.h"   /* the clock of a test */
#include "actions.h"    /* what all actions have in common */
#include "calls.h"      /* calls and children */
#include "undos.h"      /* undos that a deploy adds or removes */
#include "waits.h"      /* signals, sleeps and the clock */
#include "steps.h"      /* steps and messages */
#include "outcomes.h"   /* hf_need(), hf_failed() and races */
#include "checkpoint.h" /* progress, and the history of version 1 */
#include "journal.h"    /* the history */
#include "deploys.h"    /* divergence and hf_patched() */
#include "decision.h"   /* endings, and the answer to the pod */
#include "invoke.h"     /* the entry points */
// clang-format on

#endif
