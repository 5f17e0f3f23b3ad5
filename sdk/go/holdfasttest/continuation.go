package holdfasttest

import (
	"encoding/json"
	"fmt"
	"slices"

	"holdfast.local/holdfast/internal/wire"
)

// This file models ContinueAsNew.

// earlierLinks is what remains of a task's runs that have continued.
type earlierLinks struct {
	count   int
	input   json.RawMessage // of the first
	journal []wire.Row      // holds their replies
	chunks  []Chunk
}

// continueAsNew starts the next link. The state, the stream and the concurrency slot belong to the task.
func (t *task) continueAsNew(input json.RawMessage) {
	t.earlier = earlierLinks{t.earlier.count + 1, t.firstInput(), append(t.earlier.journal, t.journal...), t.Chunks()}
	t.input, t.journal, t.effects, t.kafkaRecord = input, nil, nil, nil
	t.earlierCalls, t.replayed = nil, nil
	state, began := t.state, t.began
	t.begin()
	t.state, t.began = state, began
}

func (t *task) firstInput() json.RawMessage {
	if t.earlier.count > 0 {
		return t.earlier.input
	}
	return t.input
}

var childContinued = json.RawMessage(
	`{"reason":"child_continued","detail":"the child has continued as new, so its request cannot change"}`)

// followedBy returns the chunks of all links, with their steps named as in a stream.
func (e earlierLinks) followedBy(chunks []Chunk) []Chunk {
	all := slices.Clone(e.chunks)
	for _, chunk := range chunks {
		if e.count > 0 {
			chunk.Step = fmt.Sprintf("%s@%d", chunk.Step, e.count+1)
		}
		all = append(all, chunk)
	}
	return all
}
