package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	listInterval = 30 * time.Second // listing a large cluster is expensive

	latest, earliest = -1, -2 // the timestamps of ListOffsets
)

type partition struct {
	topic string
	index int32
}

// offsets that have been shared are not modified.
type offsets map[partition]int64

// resultTopics finds the results topic and the routed ones, as far as the login can see them.
type resultTopics struct {
	kafka          *kgo.Client
	name, tenantID string

	mu       sync.Mutex
	found    []partition
	listedAt time.Time

	turn   chan struct{} // a lock for the next three that a context can give up
	end    offsets
	endsAt time.Time
	// A task never gets the same ends twice: its earlier result would end the wait before a duplicate is reported.
	usedBy map[string]bool
}

func transient(err error) bool {
	if session, ok := errors.AsType[*kgo.ErrGroupSession](err); ok {
		err = session.Err
	}
	return kerr.IsRetriable(err) || errors.As(err, new(*net.OpError)) || kgo.IsRetryableBrokerErr(err) ||
		errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.IllegalGeneration) || errors.Is(err, kerr.RebalanceInProgress)
}

// persist repeats a request while the broker is unreachable or a leader is being elected.
func persist[T any](ctx context.Context, request func() (T, error)) (T, error) {
	for {
		value, err := request()
		if err == nil || !transient(err) || sleep(ctx, 250*time.Millisecond) != nil {
			return value, err
		}
	}
}

func (t *resultTopics) known() []partition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.found
}

func topicsOf(partitions []partition) (topics []string) {
	for i, p := range partitions {
		if i == 0 || p.topic != partitions[i-1].topic {
			topics = append(topics, p.topic)
		}
	}
	return topics
}

func (t *resultTopics) partitions(ctx context.Context) ([]partition, error) {
	request := kmsg.NewPtrMetadataRequest()
	t.mu.Lock()
	if time.Since(t.listedAt) < listInterval {
		for _, name := range topicsOf(t.found) {
			request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	t.mu.Unlock()
	response, err := persist(ctx, func() (*kmsg.MetadataResponse, error) { return request.RequestWith(ctx, t.kafka) })
	if err != nil {
		return nil, fmt.Errorf("cannot list Kafka's topics: %w", err)
	}
	var found []partition
	for _, topic := range response.Topics {
		if name := topic.Topic; name != nil &&
			(*name == t.name || *name == t.name+".tenant."+t.tenantID || strings.HasPrefix(*name, t.name+".handler.")) {
			for _, p := range topic.Partitions {
				found = append(found, partition{*name, p.Partition})
			}
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("topic %s does not exist or may not be read; check TopicPrefix and the ACLs", t.name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.found = found; request.Topics == nil {
		t.listedAt = time.Now()
	}
	return found, nil
}

// ends returns end offsets that are at most maxAge old.
func (t *resultTopics) ends(ctx context.Context, maxAge time.Duration, taskID string) (offsets, error) {
	asked := time.Now()
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if asked.Sub(t.endsAt) >= maxAge || t.usedBy[taskID] {
		began := time.Now()
		partitions, err := t.partitions(ctx)
		if err != nil {
			return nil, err
		}
		end, err := t.list(ctx, partitions, latest)
		if err != nil {
			return nil, err
		}
		t.end, t.endsAt, t.usedBy = end, began, map[string]bool{}
	}
	t.usedBy[taskID] = true
	return t.end, nil
}

func (t *resultTopics) list(ctx context.Context, partitions []partition, timestamp int64) (offsets, error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = 1 // read_committed
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, p := range partitions {
		asked := kmsg.NewListOffsetsRequestTopicPartition()
		asked.Partition, asked.Timestamp = p.index, timestamp
		byTopic[p.topic] = append(byTopic[p.topic], asked)
	}
	for topic, asked := range byTopic {
		request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: asked})
	}
	return persist(ctx, func() (offsets, error) {
		response, err := request.RequestWith(ctx, t.kafka)
		if err != nil {
			return nil, fmt.Errorf("cannot read the offsets of %s: %w", t.name, err)
		}
		found := offsets{}
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return nil, fmt.Errorf("cannot read the offsets of %s: %w", topic.Topic, err)
				}
				found[partition{topic.Topic, p.Partition}] = p.Offset
			}
		}
		return found, nil
	})
}
