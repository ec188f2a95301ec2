// Package outage retries temporary serde failures for code that runs outside tasks. Tasks don't use it, because they
// must not block. They fail instead, and their worker retries the record after a pause.
package outage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

var backoff = pause.Backoff{First: 100 * time.Millisecond, Longest: 5 * time.Second}

// CanPass reports whether an error may go away while this process waits.
func CanPass(err error) bool {
	return errors.Is(err, plan.ErrTemporary) && !errors.Is(err, plan.ErrOutdated)
}

// Outlast calls try until it succeeds or fails permanently (see [CanPass]). It reports each temporary error to
// waiting, which may be nil. If ctx ends first, the result wraps both ctx.Err and the last temporary error.
func Outlast(ctx context.Context, waiting func(error), try func() error) error {
	for failures := 1; ; failures++ {
		err := try()
		if !CanPass(err) {
			return err
		}
		if waiting != nil && ctx.Err() == nil {
			waiting(err)
		}
		if !pause.For(ctx, backoff.Retry(failures, err, 0)) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// Log returns a function for [Outlast] that logs the errors.
func Log(log zerolog.Logger) func(error) {
	return func(err error) { log.Warn().Err(err).Msg("a record cannot be decoded now; trying again") }
}

// Recode applies recode, which may be nil, to each record. If a record is invalid, Recode clears its key so that
// tables will ignore it, and calls invalid. It fails if ctx ends during a retry, or if there is no schema registry.
func Recode(ctx context.Context, recode plan.Recoder, records []plan.Record, waiting, invalid func(error)) error {
	if recode == nil {
		return nil
	}
	for i := range records {
		err := Outlast(ctx, waiting, func() error { return recode(&records[i]) })
		if errors.Is(err, plan.ErrTemporary) || errors.Is(err, plan.ErrNoRegistry) {
			return err
		} else if err != nil {
			records[i].Key = nil
			invalid(err)
		}
	}
	return nil
}
