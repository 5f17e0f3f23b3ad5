// Reports a refused Kafka login at once; franz-go would retry it until the request times out.

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// loginWatch is a hook of franz-go. Its zero value is ready, and it is safe for concurrent use.
type loginWatch struct {
	mu      sync.Mutex
	waiting map[context.Context]context.CancelCauseFunc
}

// OnBrokerConnect ends the requests in progress if the broker refused the credentials.
func (w *loginWatch) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if !errors.Is(err, kerr.SaslAuthenticationFailed) && !errors.Is(err, kerr.UnsupportedSaslMechanism) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, cancel := range w.waiting {
		cancel(fmt.Errorf("the Kafka broker %s:%d refused the login; check Config.Kafka: %w", broker.Host, broker.Port, err))
	}
}

// watch returns a context that also ends at the next refusal. A later request tries again, perhaps with a new password.
func (w *loginWatch) watch(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == nil {
		w.waiting = map[context.Context]context.CancelCauseFunc{}
	}
	w.waiting[ctx] = cancel
	return ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, ctx)
		cancel(nil)
	}
}
