// Package appdb holds the statements that the SDK executes in the application's own database.
package appdb

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Session is an open transaction of any driver. Every parameter is a string.
type Session struct {
	Exec func(ctx context.Context, statement string, args ...any) error
	// Text executes a query that returns one string.
	Text             func(ctx context.Context, query string, args ...any) (string, error)
	Commit, Rollback func(context.Context) error
	// Ended is the driver's error for a transaction that is over.
	Ended error
}

// Begin opens a transaction, and also returns it in the driver's own type.
type Begin[Tx any] func(context.Context) (Tx, Session, error)

// Transact commits if fn returns nil.
func (begin Begin[Tx]) Transact(ctx context.Context, fn func(Tx, Session) error) error {
	tx, session, err := begin(ctx)
	if err != nil {
		return err
	}
	defer session.Rollback(context.WithoutCancel(ctx))
	if err := fn(tx, session); err != nil {
		return err
	}
	return session.Commit(ctx)
}

// SQLState returns the code of a database error, or "".
func SQLState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}

// CreateTable needs no privilege if the table of results exists.
func (s Session) CreateTable(ctx context.Context) error {
	// Even with IF NOT EXISTS, a second CREATE INDEX would wait for every tool that has begun meanwhile.
	return s.Exec(ctx, `DO $$ BEGIN
		IF to_regclass('holdfast_tool_results') IS NULL THEN
			PERFORM pg_advisory_xact_lock(hashtextextended('holdfast_tool_results', 0));
			CREATE TABLE holdfast_tool_results (key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
			CREATE INDEX holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at);
		END IF; EXCEPTION WHEN duplicate_table THEN NULL; END $$`)
}

// Stored is the outcome of an earlier attempt: "succeeded", "rejected", or "" if its function committed by itself.
type Stored struct{ Outcome, Result string }

// Claim returns the key's stored outcome, or inserts its row and returns nil. The server ends the session if it is idle
// for idleMS, so that a vanished host frees the key.
func (s Session) Claim(ctx context.Context, key string, keepMS, idleMS int64) (*Stored, error) {
	locked, err := s.Text(ctx, `SELECT locked::text FROM (SELECT pg_try_advisory_xact_lock(hashtextextended('holdfast ' || $1, 0)) AS locked,
		set_config('idle_in_transaction_session_timeout', $2, true),
		CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END) s`,
		key, strconv.FormatInt(idleMS, 10))
	if err != nil {
		return nil, err
	}
	if locked != "true" {
		return nil, errors.New("another attempt of the call is still running")
	}
	inserted, err := s.count(ctx, `INSERT INTO holdfast_tool_results (key, expires_at)
		VALUES ($1, now() + $2::text::float8 * interval '1 ms') ON CONFLICT (key) DO NOTHING`, key, strconv.FormatInt(keepMS, 10))
	if err != nil || inserted == 1 {
		return nil, err
	}
	row, err := s.Text(ctx, `SELECT concat(outcome, ' ', result) FROM holdfast_tool_results WHERE key = $1`, key)
	if err != nil {
		return nil, err
	}
	outcome, result, _ := strings.Cut(row, " ")
	return &Stored{outcome, result}, nil
}

// ErrEnded means that a tool's function tried to commit or roll back.
var ErrEnded = errors.New("a transactional tool must not commit or roll back its transaction")

// ForbidCommit calls fn, during which any COMMIT fails: it evaluates a held cursor, whose query raises an error.
func (s Session) ForbidCommit(ctx context.Context, fn func() error) error {
	err := s.Exec(ctx, `DECLARE holdfast_guard CURSOR WITH HOLD FOR SELECT current_setting('`+ErrEnded.Error()+`')`)
	if err != nil {
		return err
	}
	if err = fn(); err == nil {
		if err = s.Exec(ctx, `CLOSE holdfast_guard`); errors.Is(err, s.Ended) || SQLState(err) == "34000" {
			return ErrEnded
		}
	}
	if err != nil && strings.Contains(err.Error(), ErrEnded.Error()) {
		return ErrEnded
	}
	return err
}

// Store completes the row that Claim inserted.
func (s Session) Store(ctx context.Context, key string, stored Stored) error {
	updated, err := s.count(ctx, `UPDATE holdfast_tool_results SET outcome = $2, result = $3 WHERE key = $1 AND outcome IS NULL`,
		key, stored.Outcome, stored.Result)
	if err == nil && updated != 1 {
		return ErrEnded
	}
	return err
}

// DeleteExpired deletes a batch of rows if the Unix time in due has come, and sets the time of the next batch.
func (begin Begin[Tx]) DeleteExpired(ctx context.Context, due *atomic.Int64) error {
	if at, now := due.Load(), time.Now().Unix(); now < at || !due.CompareAndSwap(at, now+60) {
		return nil
	}
	return begin.Transact(ctx, func(_ Tx, s Session) error {
		deleted, err := s.count(ctx, `DELETE FROM holdfast_tool_results WHERE key IN (
			SELECT key FROM holdfast_tool_results WHERE expires_at < now() LIMIT 1000 FOR UPDATE SKIP LOCKED)`)
		if deleted == 1000 {
			due.Store(0)
		}
		return err
	})
}

func (s Session) count(ctx context.Context, statement string, args ...any) (int, error) {
	rows, err := s.Text(ctx, "WITH changed AS ("+statement+" RETURNING 1) SELECT count(*)::text FROM changed", args...)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(rows)
}
