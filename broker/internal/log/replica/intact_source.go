package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// A damaged log is emptied only after the leader has verified its own.
//
// Suppose that a bit has flipped at offset 60 on A, and another one at offset 110 on B. Together they have all records.
// A notices first. If it emptied its log to copy B's, it would destroy the last good copy of offset 110, and its
// copy would stop there.
//
// So A fetches at the offset [verifyFirst]. The leader then verifies its whole log, and refuses A's fetches until it
// has found that intact. If it is damaged too, it lets another in-sync replica lead, which A asks in turn. If there is
// none, all replicas keep their files, and `leat log repair --from` can combine them.
//
// A follower that gets an invalid batch asks in the same way. Otherwise it would fetch that batch again and again, until
// the leader's background verification came to it.

// These are the offsets at which a follower fetches if it cannot continue its log. Both take it out of the ISR.
const (
	cannotContinue = -1
	verifyFirst    = -2
)

// verifyAgain is how long the result of a verification counts. A leader that has found damage looks again after it,
// because retention or compaction may have removed the batch.
const verifyAgain = time.Minute

// sourceCheck is the last verification that a follower has asked this leader for.
type sourceCheck struct {
	requestedCheck
	asked map[int32]time.Time // when each waiting follower asked first
	told  bool                // the log has a line about the result
}

// vouch reports whether the log was intact in a verification that began after the follower had asked for it.
func (r *Replica) vouch(follower int32) bool {
	now := r.manager.clock.Now()
	replaceable := r.replaceable()
	r.mu.Lock()
	c := &r.source
	if c.asked == nil {
		c.asked = map[int32]time.Time{}
	}
	if _, waits := c.asked[follower]; !waits {
		c.asked[follower] = now
	}
	if c.state != logcheck.Verifying && (c.began.Before(c.asked[follower]) || now.Sub(c.ended) > verifyAgain) {
		r.beginCheck(&c.requestedCheck)
		c.told = false
	}
	state := c.state
	problem := c.problem
	tell := state != logcheck.Verifying && !c.told
	c.told = c.told || tell
	if state == logcheck.Intact {
		delete(c.asked, follower)
	}
	r.mu.Unlock()
	if damage, ok := errors.AsType[*storage.DamageError](problem); ok && replaceable {
		r.damaged(r.log.Fence(damage))
	} else if problem != nil && tell {
		r.manager.logger.Error().Err(problem).Str("topic", r.name).Int32("partition", r.partition).Int32("follower", follower).
			Msg("a follower cannot copy this log, because it is damaged too. Both keep their files. Run `leat partition verify`, which shows how to combine them")
	}
	return state == logcheck.Intact
}

// stuckAt returns the offset at which to fetch instead of the end of the log, or 0.
func (r *Replica) stuckAt(epoch int32) int64 {
	if r.log == nil || r.leaves() {
		return cannotContinue
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch node := r.manager.cfg.NodeID; {
	case r.failure != nil && r.mayBeElected():
		return cannotContinue
	case r.failure != nil, r.gotInvalid == epoch+1 && !slices.Contains(r.meta.ISR, node):
		return verifyFirst
	}
	return 0
}

// mayBeElected reports whether the controller counts on this replica to have all committed records. The caller holds mu.
func (r *Replica) mayBeElected() bool {
	return slices.Contains(slices.Concat(r.meta.ISR, r.meta.ELR, r.meta.LastKnownELR), r.manager.cfg.NodeID)
}
