// Package client submits tasks through Kafka, and reads their results from Kafka or the HTTP API.
//
//	c, err := client.New(client.Config{Brokers: []string{"kafka:9092"}})
//	...
//	defer c.Close()
//	submission, err := client.Submit(ctx, c, Checkout, order, client.SubmitOpts{TaskID: "order-42"})
//	...
//	receipt, err := submission.Result(ctx)
//
// Functions that end with options take at most one.
package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"holdfast.local/holdfast/internal/names"
)

const kafkaTimeout = 30 * time.Second

var (
	// ErrTaskNotFound means that the task does not exist, was rejected or purged, or that its submission is still in Kafka.
	ErrTaskNotFound = errors.New("task not found")
	// ErrResultGone means that the task exists, but neither Kafka nor the API can supply its result.
	ErrResultGone = errors.New("the result is not available")
	// ErrNoAPI is returned by methods that need the HTTP API if the client has none.
	ErrNoAPI = errors.New(`this method needs the HTTP API: set Config.API, or run "holdfast up APP" in this folder`)
	// ErrClosed ends the requests and waits of a client that was closed.
	ErrClosed = errors.New("the client is closed")
)

// Config says where holdfast is. In the folder of a running "holdfast up APP", the zero Config finds it,
// except in a test.
type Config struct {
	// Brokers defaults to HOLDFAST_KAFKA_BOOTSTRAP_SERVERS.
	Brokers []string
	// Kafka has further options for each connection, such as TLS and SASL.
	Kafka []kgo.Opt
	// TenantID defaults to "default".
	TenantID string
	// TopicPrefix defaults to HOLDFAST_TOPICS_PREFIX, and then to "holdfast.".
	TopicPrefix string
	// TasksTopic is the full name of the tenant's own topic, if it has one in ingest.tenants.
	TasksTopic string
	// ControlTopic is the pods' ingest.control_topic. It defaults to HOLDFAST_INGEST_CONTROL_TOPIC.
	ControlTopic string
	// API is the URL of "holdfast serve", and Token its credential.
	// They default to HOLDFAST_CLIENT_API and HOLDFAST_CLIENT_TOKEN, then to the stack of "holdfast up".
	API, Token string
	// Transport carries the API's requests. It defaults to [http.DefaultTransport].
	Transport http.RoundTripper
}

// Client is safe for concurrent use. It connects on first use. A method that sends returns once Kafka has stored the
// record, or fails after 30 seconds; the record may still arrive after such an error.
type Client struct {
	config  Config
	kafka   *kgo.Client
	topics  *resultTopics
	readers *readers
	api     *api // nil without one
	watcher runWatcher
	logins  loginWatch

	closed     context.Context
	markClosed context.CancelFunc
	closeOnce  sync.Once
}

// New returns a client. Call [Client.Close] to release it.
func New(config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	c := &Client{config: config}
	var err error
	if config.API != "" {
		if c.api, err = newAPI(config); err != nil {
			return nil, err
		}
	}
	c.kafka, err = c.connect(kgo.WithHooks(&c.logins), kgo.RecordDeliveryTimeout(kafkaTimeout), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	if err != nil {
		return nil, err
	}
	c.closed, c.markClosed = context.WithCancel(context.Background())
	c.topics = &resultTopics{kafka: c.kafka, name: config.TopicPrefix + "results", tenantID: config.TenantID, turn: make(chan struct{}, 1)}
	c.readers = &readers{client: c}
	return c, nil
}

func (config *Config) complete() error {
	var stack struct {
		Bootstrap    string `json:"bootstrap"`
		TopicPrefix  string `json:"topic_prefix"`
		ControlTopic string `json:"control_topic"`
		ConsoleURL   string `json:"console_url"`
		APIToken     string `json:"api_token"`
	}
	if len(config.Brokers) == 0 {
		brokers := os.Getenv("HOLDFAST_KAFKA_BOOTSTRAP_SERVERS")
		if brokers == "" && testing.Testing() {
			return errors.New(`no Kafka address: a test does not use "holdfast up" by default; ` +
				"mock the client, or set Config.Brokers or HOLDFAST_KAFKA_BOOTSTRAP_SERVERS")
		}
		if brokers == "" {
			text, err := os.ReadFile(".holdfast/stack.json")
			if errors.Is(err, fs.ErrNotExist) {
				return errors.New(`no Kafka address: set Config.Brokers or HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, or run "holdfast up APP" in this folder`)
			}
			if err = cmp.Or(err, json.Unmarshal(text, &stack)); err != nil {
				return fmt.Errorf("cannot read .holdfast/stack.json: %w", err)
			}
		}
		config.Brokers = []string{cmp.Or(brokers, stack.Bootstrap)}
	}
	config.Brokers = strings.FieldsFunc(strings.Join(config.Brokers, ","), func(r rune) bool { return r == ',' || r == ' ' })
	if len(config.Brokers) == 0 {
		return errors.New("no Kafka address: the list of brokers is empty")
	}
	config.TenantID = cmp.Or(config.TenantID, "default")
	config.TopicPrefix = cmp.Or(config.TopicPrefix, stack.TopicPrefix, os.Getenv("HOLDFAST_TOPICS_PREFIX"), "holdfast.")
	config.TasksTopic = cmp.Or(config.TasksTopic, config.TopicPrefix+"tasks")
	config.ControlTopic = cmp.Or(config.ControlTopic, os.Getenv("HOLDFAST_INGEST_CONTROL_TOPIC"), stack.ControlTopic, config.TasksTopic)
	config.API = cmp.Or(config.API, os.Getenv("HOLDFAST_CLIENT_API"), stack.ConsoleURL)
	config.Token = cmp.Or(config.Token, os.Getenv("HOLDFAST_CLIENT_TOKEN"))
	if config.API == stack.ConsoleURL {
		config.Token = cmp.Or(config.Token, stack.APIToken)
	}
	return names.Identifier("TenantID", config.TenantID)
}

// connect puts the application's options between the defaults and those that must not be overridden.
func (c *Client) connect(fixed ...kgo.Opt) (*kgo.Client, error) {
	defaults := []kgo.Opt{
		kgo.SeedBrokers(c.config.Brokers...), kgo.ClientID("holdfast-client"), kgo.ProducerLinger(0),
		kgo.FetchMaxWait(100 * time.Millisecond), // the embedded broker waits this long even if a record arrives
		kgo.FetchMaxBytes(16 << 20), kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(2 * refreshInterval),
	}
	return kgo.NewClient(slices.Concat(defaults, c.config.Kafka, fixed, []kgo.Opt{kgo.FetchIsolationLevel(kgo.ReadCommitted())})...)
}

// Close releases the connections. Requests and waits that are in progress return [ErrClosed].
func (c *Client) Close() {
	c.closeOnce.Do(func() {
		c.readers.mu.Lock() // no reader starts after this
		c.markClosed()
		c.readers.mu.Unlock()
		c.readers.running.Wait()
		c.kafka.Close()
	})
}

// bound returns a context that also ends, with the cause ErrClosed, when the client is closed.
func (c *Client) bound(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if c.closed.Err() != nil {
		cancel(ErrClosed)
	}
	stop := context.AfterFunc(c.closed, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// request limits a request to Kafka.
func (c *Client) request(ctx context.Context, do func(context.Context) error) error {
	ctx, release := c.bound(ctx)
	defer release()
	ctx, unwatch := c.logins.watch(ctx)
	defer unwatch()
	ctx, cancel := context.WithTimeoutCause(ctx, kafkaTimeout, fmt.Errorf("no answer from Kafka at %s within %v", c.config.Brokers, kafkaTimeout))
	defer cancel()
	err := ctx.Err()
	if err == nil {
		err = do(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func only[T any](opts []T) (chosen T) {
	if len(opts) > 1 {
		panic(fmt.Sprintf("holdfast: pass at most one %T", chosen))
	}
	if len(opts) == 1 {
		chosen = opts[0]
	}
	return chosen
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
