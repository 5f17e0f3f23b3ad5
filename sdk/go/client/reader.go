package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	refreshInterval = 5 * time.Second
	idleTime        = 10 * time.Second
	maxIdleReaders  = 2
	maxRecentBytes  = 32 << 20
)

// wait follows the events of one task. The lock of readers guards it.
type wait struct {
	taskID    string
	requestID string
	// replaces says that the task may have other runs. The record was sent twice, and the duplicate's event names its run.
	replaces bool
	// handler is that of a submission. Runs of other handlers are not its own, and may end before it is rejected.
	handler string
	// retried is the run that had ended before a retry. Its events may be published after the retry was sent.
	retried string
	giveUp  error   // the outcome if the search finds nothing
	next    offsets // a missing partition is read from its beginning

	tenantID   string
	runID      string // that holdfast named when it reported the request as a duplicate
	endedOwn   bool   // a run that this request started has ended
	endedOther bool   // so has one that another request started
	began      time.Time
	seen       map[any]*Event // the last event by partition, or by run if the request replaces one
	partitions []partition
	reader     *reader
	event      *Event
	err        error
	done       chan struct{}
}

// readers share consumers among the waits of a client. A wait normally joins the one consumer that is running, because
// it remembers recent records. A wait that must read older ones gets another, and moves once that has caught up.
type readers struct {
	client  *Client
	running sync.WaitGroup

	mu  sync.Mutex
	all []*reader
}

// reader reads every partition, because a new partition or route moves a task's later events.
type reader struct {
	floor, cursor     offsets // recent has the records between them
	ends              offsets // where the partitions ended when the reader began; nil until known
	behind            map[partition]bool
	recent            []remembered
	recentBytes       int
	byKey             map[string][]remembered
	waits             map[string][]*wait
	changed           map[*wait]bool
	joinedAt, sweptAt time.Time
}

type remembered struct {
	partition partition
	offset    int64
	key       string
	value     []byte
	handler   string // the header of that name, which the events of a run have
	origin    string // the request ID that started the run, which the event of its end has
}

// isTakeover reports whether it is installation.replaced. The partition's earlier events are those of another database.
func (record remembered) isTakeover() bool { return record.key == "" && record.origin != "" }

func headerOf(record *kgo.Record, name string) string {
	for _, header := range record.Headers {
		if header.Key == name {
			return string(header.Value)
		}
	}
	return ""
}

func (rs *readers) follow(ctx context.Context, w *wait) (*Event, error) {
	w.tenantID, w.began, w.seen, w.done = rs.client.config.TenantID, time.Now(), map[any]*Event{}, make(chan struct{})
	if w.next == nil {
		w.next = offsets{}
	}
	rs.mu.Lock()
	if rs.client.closed.Err() != nil {
		rs.mu.Unlock()
		return nil, ErrClosed
	}
	if !join(rs.all, w) {
		r := &reader{
			floor: maps.Clone(w.next), cursor: maps.Clone(w.next), behind: map[partition]bool{},
			byKey: map[string][]remembered{}, waits: map[string][]*wait{}, changed: map[*wait]bool{},
		}
		r.add(w)
		rs.all = append(rs.all, r)
		rs.running.Go(func() { rs.run(r) })
	}
	rs.mu.Unlock()
	select {
	case <-w.done:
	case <-ctx.Done():
		rs.mu.Lock()
		w.settle(nil, context.Cause(ctx))
		rs.mu.Unlock()
	}
	return w.event, w.err
}

// join adds w to the first reader that has not passed what w must read.
func join(candidates []*reader, w *wait) bool {
	for _, r := range candidates {
		covers := true
		for p, floor := range r.floor {
			covers = covers && w.next[p] >= floor
		}
		if covers {
			r.add(w)
			return true
		}
	}
	return false
}

func (r *reader) add(w *wait) {
	w.leave()
	r.joinedAt = time.Now()
	w.reader, r.waits[w.taskID], r.changed[w] = r, append(r.waits[w.taskID], w), true
	for _, record := range r.byKey[""] {
		if record.isTakeover() {
			w.see(record)
		}
	}
	for _, record := range r.byKey[w.taskID] {
		w.see(record)
	}
	r.decide()
}

func (w *wait) leave() {
	if r := w.reader; r != nil {
		others := slices.DeleteFunc(slices.Clone(r.waits[w.taskID]), func(other *wait) bool { return other == w })
		if r.waits[w.taskID] = others; len(others) == 0 {
			delete(r.waits, w.taskID)
		}
		delete(r.changed, w)
	}
	w.reader = nil
}

func (w *wait) settle(event *Event, err error) {
	if w.reader != nil {
		w.leave()
		w.event, w.err = event, err
		close(w.done)
	}
}

func (r *reader) allWaits() []*wait { return slices.Concat(slices.Collect(maps.Values(r.waits))...) }

func (rs *readers) run(r *reader) {
	err := rs.consume(r)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.all = slices.DeleteFunc(rs.all, func(other *reader) bool { return other == r })
	for _, w := range r.allWaits() {
		w.settle(nil, err)
	}
}

// consume returns nil once the reader is idle and has been removed.
func (rs *readers) consume(r *reader) error {
	c := rs.client
	var starts, ends offsets
	err := c.request(context.Background(), func(ctx context.Context) (err error) {
		if ends, err = c.topics.ends(ctx, 0, ""); err == nil {
			starts, err = c.topics.list(ctx, slices.Collect(maps.Keys(ends)), earliest)
		}
		return err
	})
	if err != nil {
		return err
	}
	assigned := map[partition]bool{}
	assign := func(partitions []partition) map[string]map[int32]kgo.Offset {
		added := map[string]map[int32]kgo.Offset{}
		for _, p := range partitions {
			if !assigned[p] {
				if assigned[p] = true; added[p.topic] == nil {
					added[p.topic] = map[int32]kgo.Offset{}
				}
				added[p.topic][p.index] = kgo.NewOffset().At(max(r.cursor[p], starts[p]))
			}
		}
		return added
	}
	// Transaction markers show that the end of a partition has been reached.
	consumer, err := c.connect(kgo.ConsumePartitions(assign(slices.Collect(maps.Keys(ends)))), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer consumer.Close()
	rs.mu.Lock()
	r.ends = offsets{}
	maps.Copy(r.ends, ends)
	maps.DeleteFunc(r.ends, func(p partition, end int64) bool { return end <= max(r.cursor[p], starts[p]) })
	rs.mu.Unlock()

	for refreshed := time.Now(); c.closed.Err() == nil; {
		ctx, cancel := context.WithTimeout(c.closed, time.Second)
		fetches := consumer.PollFetches(ctx)
		cancel()
		if time.Since(refreshed) > refreshInterval {
			refreshed = time.Now()
			go func() { // an outage only prolongs the waits
				ctx, cancel := context.WithTimeout(c.closed, refreshInterval)
				defer cancel()
				_, _ = c.topics.partitions(ctx)
			}()
		}
		if added := assign(c.topics.known()); len(added) > 0 {
			consumer.AddConsumePartitions(added)
		}
		if err := fetchError(fetches); err != nil {
			return err
		}
		if rs.take(r, fetches) {
			return nil
		}
	}
	return ErrClosed
}

// fetchError ignores what the consumer recovers from by itself.
func fetchError(fetches kgo.Fetches) error {
	for _, failed := range fetches.Errors() {
		err := failed.Err
		if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) &&
			!errors.As(err, new(*kgo.ErrDataLoss)) && !transient(err) {
			return fmt.Errorf("cannot read topic %s: %w", failed.Topic, err)
		}
	}
	return nil
}

// take passes records to the waits. It returns whether the reader was idle and has been removed.
func (rs *readers) take(r *reader, fetches kgo.Fetches) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	fetches.EachPartition(func(fetched kgo.FetchTopicPartition) {
		p := partition{fetched.Topic, fetched.Partition}
		for _, record := range fetched.Records {
			r.cursor[p] = record.Offset + 1
			r.behind[p] = r.cursor[p] < fetched.LastStableOffset
			if !record.Attrs.IsControl() {
				r.remember(remembered{p, record.Offset, string(record.Key), slices.Clone(record.Value),
					headerOf(record, "handler"), headerOf(record, "holdfast-submission")})
			}
		}
		if r.cursor[p] >= r.ends[p] {
			delete(r.ends, p)
		}
	})
	r.decide()
	if len(r.waits) > 0 && len(r.ends) == 0 && time.Since(r.sweptAt) > time.Second {
		for _, w := range r.allWaits() {
			for p, offset := range r.cursor {
				w.next[p] = max(w.next[p], offset)
			}
			if w.giveUp != nil && len(w.seen) == 0 && time.Since(w.began) > searchTime {
				w.settle(nil, w.giveUp)
			} else if len(r.changed) == 0 {
				join(rs.all[:slices.Index(rs.all, r)], w)
			}
		}
		r.sweptAt = time.Now()
	}
	if len(r.waits) == 0 && (time.Since(r.joinedAt) > idleTime && time.Since(r.sweptAt) > idleTime || len(rs.all) > maxIdleReaders) {
		rs.all = slices.DeleteFunc(rs.all, func(other *reader) bool { return other == r })
		return true
	}
	return false
}

func (r *reader) remember(record remembered) {
	r.recent, r.byKey[record.key] = append(r.recent, record), append(r.byKey[record.key], record)
	for r.recentBytes += len(record.value) + 200; r.recentBytes > maxRecentBytes; {
		oldest := r.recent[0]
		r.recent[0], r.recent, r.recentBytes = remembered{}, r.recent[1:], r.recentBytes-len(oldest.value)-200
		if r.byKey[oldest.key] = r.byKey[oldest.key][1:]; len(r.byKey[oldest.key]) == 0 {
			delete(r.byKey, oldest.key)
		}
		r.floor[oldest.partition] = oldest.offset + 1
	}
	concerned := r.waits[record.key]
	if record.isTakeover() {
		concerned = r.allWaits()
	}
	for _, w := range concerned {
		r.changed[w] = true
		w.see(record)
	}
}

func (w *wait) see(record remembered) {
	if record.offset < w.next[record.partition] {
		return
	}
	w.next[record.partition] = record.offset + 1
	if record.isTakeover() {
		delete(w.seen, record.partition)
		return
	}
	event, err := parseEvent(record.value)
	if err != nil {
		w.settle(nil, fmt.Errorf("offset %d of %v: %w", record.offset, record.partition, err))
		return
	}
	var request struct {
		ID string `json:"request_id"`
	}
	switch {
	case event.TenantID != w.tenantID:
	case event.Type == SubmissionDuplicate:
		if json.Unmarshal(event.Submission, &request) == nil && w.requestID != "" && request.ID == w.requestID {
			w.runID = event.RunID
		}
	case event.Type == SubmissionRejected:
		_ = json.Unmarshal(event.Failure.Raw, &request)
		if w.requestID != "" && request.ID == w.requestID {
			w.settle(event, nil)
		}
	case w.handler != "" && record.handler != "" && record.handler != w.handler:
	case w.retried != "" && event.RunID == w.retried:
	case event.ofRun():
		if record.origin != "" {
			w.endedOwn = w.endedOwn || record.origin == w.requestID
			w.endedOther = w.endedOther || record.origin != w.requestID
		}
		if !slices.Contains(w.partitions, record.partition) {
			w.partitions = append(w.partitions, record.partition)
		}
		if w.replaces {
			w.seen[event.RunID] = event
		} else {
			w.seen[record.partition] = event
		}
	}
}

func (w *wait) latest() (latest *Event) {
	if w.replaces {
		latest = w.seen[w.runID]
		for latest != nil && latest.Type == RunContinued && w.seen[latest.ContinuedAs] != nil {
			latest = w.seen[latest.ContinuedAs]
		}
		return latest
	}
	if w.handler != "" && w.runID == "" && w.endedOther && !w.endedOwn {
		return nil // the submission may yet be refused for its input
	}
	for _, event := range w.seen {
		if latest == nil || event.Time.After(latest.Time) {
			latest = event
		}
	}
	return latest
}

// decide settles waits. An ending counts only at the end of its partition, because a retry may follow it.
func (r *reader) decide() {
	if r.ends == nil || len(r.ends) > 0 {
		return
	}
	for w := range r.changed {
		if slices.ContainsFunc(w.partitions, func(p partition) bool { return r.behind[p] || r.cursor[p] < w.next[p] }) {
			continue
		}
		delete(r.changed, w)
		if latest := w.latest(); latest != nil && latest.endsRun() {
			w.settle(latest, nil)
		} else if latest == nil && w.requestID != "" && w.runID != "" && !w.replaces {
			w.settle(nil, errJoined) // it may have ended long ago
		}
	}
}
