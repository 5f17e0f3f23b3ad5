package holdfast

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	patchPrefix   = "$patch:"
	publishPrefix = "$publish:"
	journalFormat = 3       // 0.11.0 or later began the run
	maxBatchBytes = 500_000 // leaves room for encryption under the default of max_body_bytes
	maxEntries    = 2000
	maxIntents    = 1000
	maxEvents     = 100 // and as many messages
)

// record is a journal entry that was loaded.
type record struct {
	wire.Entry
	index    int
	finished bool // an earlier run has a result for it
}

// work is a part of a decision that is committed as a whole.
type work struct {
	entry   *wire.Entry
	intent  *wire.Intent
	undo    *wire.Undo
	event   *wire.Event
	message *wire.Message
	consume string
	size    int
}

// journal holds what a run has recorded, and what it has yet to commit.
type journal struct {
	starts    map[string]*record // those that the function has not reached
	patches   map[string]*record // the same for Patched, whose call may have been removed
	results   []*record          // those that it has not been given
	failed    map[string]bool
	attempts  map[string]*wire.Entry
	listening map[string]bool // event waits that the pod has been told about in this run
	published map[any]int     // by earlier runs
	unsaved   []work
	state     json.RawMessage // unsaved

	inheritedUndos map[string]*record // a retry need not reach these starts

	loaded   int
	format   int // of the first entry, or 0 if there is none
	revision int64
	written  []*wire.Entry // since that revision
}

func loadJournal(context *wire.Context) *journal {
	j := &journal{
		starts: map[string]*record{}, patches: map[string]*record{}, failed: map[string]bool{},
		attempts: map[string]*wire.Entry{}, listening: map[string]bool{}, published: map[any]int{},
		revision: context.Revision, inheritedUndos: map[string]*record{},
	}
	var records []*record
	for i, row := range context.Journal {
		earlier := row.RunID != context.RunID
		for _, entry := range row.Entries {
			if entry == nil {
				continue
			}
			j.format = cmp.Or(j.format, entry.Format, 1)
			records = append(records, &record{Entry: *entry})
			if digest, ok := entry.Value.(string); ok && earlier && strings.HasPrefix(entry.Name, publishPrefix) {
				j.published[digest]++
			}
		}
		if earlier && (i+1 == len(context.Journal) || context.Journal[i+1].RunID != row.RunID) {
			records = inherit(records)
		}
	}
	j.load(records)
	return j
}

// inherit returns the records of an ended run that its retry keeps.
func inherit(records []*record) []*record {
	reset, done := map[string]bool{}, map[string]bool{}
	if len(records) > 0 {
		for _, name := range records[len(records)-1].Names {
			reset[name] = true
		}
	}
	records = slices.DeleteFunc(records, func(r *record) bool {
		return r.Type != "start" && r.Type != "done" || reset[r.Name]
	})
	for _, r := range slices.Backward(records) {
		done[r.Name] = done[r.Name] || r.Type == "done"
		r.Inherited, r.finished = true, done[r.Name]
	}
	return records
}

func (j *journal) load(records []*record) {
	var unfollowed []*record
	for _, r := range records {
		j.loaded++
		r.index = j.loaded
		switch {
		case r.Type == "start" && strings.HasPrefix(r.Name, patchPrefix):
			j.patches[r.Name] = r
			unfollowed = append(unfollowed, r)
			continue
		case r.Kind == "undo" && r.Inherited:
			j.inheritedUndos[r.Name] = r
		case r.Type == "start":
			j.starts[r.Name] = r
		case r.Type == "attempt":
			j.attempts[r.Name] = &r.Entry
		case r.Type == "done":
			j.results = append(j.results, r)
			j.failed[r.Name] = r.Error != ""
		case r.Type == "listen":
			j.listening[r.Name] = true
			continue
		default:
			continue
		}
		for _, patch := range unfollowed {
			if patch.Next == "" {
				patch.Next = r.Name
			}
		}
		unfollowed = nil
	}
}

func (j *journal) replaying() bool { return len(j.results) > 0 || len(j.starts) > 0 }

// catchUp loads what other processes have recorded. It returns false if our own entries were not committed.
func (j *journal) catchUp(context *wire.Context) bool {
	if !context.Live() {
		var entries []*wire.Entry
		for _, row := range context.Journal {
			if row.RunID == context.RunID && row.Revision > j.revision {
				entries = append(entries, row.Entries...)
			}
		}
		ours := min(len(j.written), len(entries))
		if context.Revision <= j.revision || !slices.EqualFunc(entries[:ours], j.written, sameEntry) ||
			len(entries) > ours && len(j.unsaved) > 0 {
			return false
		}
		var others []*record
		for _, entry := range entries[ours:] {
			others = append(others, &record{Entry: *entry})
		}
		j.load(others)
	}
	j.revision, j.written = context.Revision, nil
	return true
}

func sameEntry(a, b *wire.Entry) bool {
	text := func(e wire.Entry) []byte { // null is decoded as nil
		value := []any{e.Value, e.Digest}
		e.Value, e.Digest = value, nil
		return jsonvalue.Must(e)
	}
	return bytes.Equal(text(*a), text(*b))
}

func (j *journal) add(w work) {
	w.size = len(jsonvalue.Must([]any{w.entry, w.intent, w.undo, w.event, w.message, w.consume}))
	j.unsaved = append(j.unsaved, w)
}

func (j *journal) discard() { j.unsaved, j.state = nil, nil }

// take removes as much unsaved work as one commit accepts.
func (j *journal) take() wire.Batch {
	batch, total := wire.Batch{Consume: []string{}}, 0
	for len(j.unsaved) > 0 && (total == 0 || total+j.unsaved[0].size <= maxBatchBytes) &&
		len(batch.Journal) < maxEntries && len(batch.Intents) < maxIntents && len(batch.Undos) < maxIntents &&
		len(batch.Events) < maxEvents && len(batch.Publish) < maxEvents {
		w := j.unsaved[0]
		j.unsaved[0], j.unsaved, total = work{}, j.unsaved[1:], total+w.size
		if w.entry != nil {
			batch.Journal = append(batch.Journal, w.entry)
		}
		if w.intent != nil {
			batch.Intents = append(batch.Intents, w.intent)
		}
		if w.undo != nil {
			batch.Undos = append(batch.Undos, w.undo)
		}
		if w.event != nil {
			batch.Events = append(batch.Events, *w.event)
		}
		if w.message != nil {
			batch.Publish = append(batch.Publish, *w.message)
		}
		if w.consume != "" {
			batch.Consume = append(batch.Consume, w.consume)
		}
	}
	if j.state != nil && len(j.unsaved) == 0 { // a state must not precede the results that led to it
		batch.Checkpoint, j.state = &wire.Checkpoint{State: j.state}, nil
	}
	if len(batch.Journal) > 0 && j.format == 0 {
		j.format, batch.Journal[0].Format = journalFormat, journalFormat
	}
	j.written = append(j.written, batch.Journal...)
	return batch
}
