// Package outage waits until a serde works again, for code outside of tasks. A task does not block for that: it fails, and
// its worker tries the record again after a pause.
package outage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/internal/pause"
)

// The pause between two attempts doubles from the first to the longest.
const firstPause, longestPause = 100 * time.Millisecond, 5 * time.Second

// CanPass reports whether an error may go away while this process waits.
func CanPass(err error) bool {
	return errors.Is(err, plan.ErrTemporary) && !errors.Is(err, plan.ErrOutdated)
}

// Outlast calls try until [CanPass] is false for its error, and returns that error. It passes temporary errors to waiting, which can be nil.
// If ctx ends first, the result wraps both the error of ctx and the last temporary one.
func Outlast(ctx context.Context, waiting func(error), try func() error) error {
	for d := firstPause; ; d = min(2*d, longestPause) {
		err := try()
		if !CanPass(err) {
			return err
		}
		if waiting != nil && ctx.Err() == nil {
			waiting(err)
		}
		if !pause.For(ctx, d) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// Log returns a function for [Outlast] that logs the errors.
func Log(log zerolog.Logger) func(error) {
	return func(err error) { log.Warn().Err(err).Msg("a record cannot be decoded now; trying again") }
}

// Recode passes records to recode, which can be nil. It removes the key of an invalid record, so that tables ignore it, and
// passes the error to invalid. It fails if ctx ends while it waits, or if there is no registry.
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
