package replica

import (
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// A leader sends batches without checking them, so a consumer can run into damage days before the background
// verification finds it. This file lets an operator verify one partition on demand. Repair is a separate step because
// it empties the log, so the operator's command first makes sure that another replica is intact.

// requestedCheck is the state of the latest verification requested by an operator or a follower.
type requestedCheck struct {
	state   logcheck.State // empty if none has been requested
	bytes   int64
	problem error

	began, ended time.Time
}

// Check starts an operator's action and returns the replica's resulting state. It doesn't wait for the action to
// finish.
func (r *Replica) Check(action logcheck.Action) logcheck.Replica {
	switch action {
	case logcheck.Verify:
		r.mu.Lock()
		r.beginCheck(&r.check)
		r.mu.Unlock()
	case logcheck.Repair:
		r.repair()
	}
	behind := r.catchesUp()
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.check
	if c.state == logcheck.Copying && r.failure == nil && !behind {
		c.state = logcheck.Repaired
	}
	status := logcheck.Replica{Topic: r.name, Partition: r.partition, State: c.state, Bytes: c.bytes}
	if c.state == "" {
		status.State = logcheck.Unverified
	}
	if damage, ok := errors.AsType[*storage.DamageError](c.problem); ok { // omit the error's advice; the command prints its own
		status.Problem = fmt.Sprintf("%s at offset %d: %v", path.Base(damage.File), damage.Offset, damage.Err)
	} else if c.problem != nil {
		status.Problem = c.problem.Error()
	}
	return status
}

// beginCheck starts a verification, unless one is already running. The caller holds mu.
func (r *Replica) beginCheck(c *requestedCheck) {
	if c.state == logcheck.Verifying {
		return
	}
	c.state = logcheck.Verifying
	c.bytes = 0
	c.problem = nil
	c.began = r.manager.clock.Now()
	if r.failure != nil {
		c.end(r.failure, c.began)
		return
	}
	verifier := r.log.Verifier()
	r.manager.after(0, func() time.Duration {
		n, done, err := verifier.Step(16 * verifyStepBytes)
		r.mu.Lock()
		defer r.mu.Unlock()
		c.bytes += n
		if !done && err == nil {
			return 0
		}
		c.end(errors.Join(err, r.failure), r.manager.clock.Now())
		if err != nil && c.state == logcheck.Damaged {
			r.manager.verifier.damage.Add(1)
		}
		return -1
	})
}

func (c *requestedCheck) end(err error, now time.Time) {
	c.problem = err
	c.ended = now
	switch {
	case err == nil:
		c.state = logcheck.Intact
	case errors.Is(err, storage.ErrDamaged):
		c.state = logcheck.Damaged
	default:
		c.state = logcheck.Unreadable
	}
}

// repair fences a log that the last check has found damaged, so that it is copied again.
func (r *Replica) repair() {
	replaceable := r.replaceable()
	r.mu.Lock()
	var damage *storage.DamageError
	repairs := replaceable && r.check.state == logcheck.Damaged && errors.As(r.check.problem, &damage)
	r.mu.Unlock()
	if !repairs {
		return
	}
	r.damaged(r.log.Fence(damage))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.check.state = logcheck.Copying
}
