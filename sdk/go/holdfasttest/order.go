// Detects results that a replay gives to other code than the first execution did.

package holdfasttest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	// The order of a map with two keys changes in only one iteration of eight.
	maxReplays, minReplays = 160, 4
	replayedEntries        = 50_000 // in all replays of one run, so that a long journal does not slow its test
)

// checkOrder replays a run that is about to succeed, and returns the divergence or nil. Actions with the same name
// are told apart by their order, so a loop over a map swaps their results without skipping anything that was recorded.
func (t *task) checkOrder(last *wire.Decision) json.RawMessage {
	history := t.context()
	history.Journal = append(slices.Clip(t.journal), wire.Row{RunID: t.runID, Revision: t.revision + 1, Entries: last.Journal})
	repeated, entries := "", 0
	for _, row := range history.Journal {
		entries += len(row.Entries)
		for _, entry := range row.Entries {
			if name, ok := strings.CutSuffix(entry.Name, "#2"); ok && (repeated == "" || repeated[0] == '$') {
				repeated = name
			}
		}
	}
	if repeated == "" {
		return nil
	}
	var first []json.RawMessage
	for i := range min(max(replayedEntries/entries, minReplays), maxReplays) {
		output, sent, divergence := t.app().Rehearse(history)
		if divergence != nil {
			return divergence
		} else if i == 0 {
			first = sent
		}
		if !bytes.Equal(output, last.Output) || !slices.EqualFunc(sent, first, slices.Equal) {
			return jsonvalue.Must(holdfast.Failure{Reason: "replay_diverged", Step: repeated, Detail: fmt.Sprintf(
				"replay diverged: the output or events differ between replays; the results of the repeated action %q go by "+
					"order, so sort a map's keys before the loop, or add the key to the name", repeated)})
		}
	}
	return nil
}
