package pgsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
)

const (
	// probeInterval is how often the source asks where the WAL ends. A join can wait this long for the next answer.
	probeInterval = 100 * time.Millisecond
	// maxProbes limits the probes that are remembered during a backlog.
	maxProbes    = 64
	walPageBytes = 8192
)

// probe records where the server's WAL ended at some time.
//
// A silent replication connection proves nothing, because the network may be down or the server may be decoding a large
// transaction. But if the WAL ended at LSN 200 at 12:00:00, then a follower that reaches LSN 200 has caught up as of 12:00:00.
type probe struct {
	askedAt time.Time
	end     pglogrepl.LSN
	// drainedAt is a time on the server's clock at which it had decoded all complete WAL records. It is zero if unknown.
	drainedAt time.Time
}

// probeQueue holds the probes that the follower has yet to reach, oldest first. It is safe for concurrent use.
type probeQueue struct {
	mu      sync.Mutex
	pending []probe
}

// add appends a probe. If the queue is full, the probe replaces the newest one.
func (q *probeQueue) add(p probe) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending[:min(len(q.pending), maxProbes-1)], p)
}

// takeReached removes the probes that a message from the server has reached, and returns the newest of them.
func (q *probeQueue) takeReached(decoded pglogrepl.LSN, sentAt time.Time) (newest probe, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, p := range slices.Backward(q.pending) {
		sentAfterDraining := !p.drainedAt.IsZero() && sentAt.After(p.drainedAt)
		if decoded >= p.end || sentAfterDraining {
			q.pending = q.pending[i+1:]
			return p, true
		}
	}
	return probe{}, false
}

// reportProgress tells Leat how far the source has caught up. sentAt is when the server reported the LSN, or zero if unknown.
func (f *follower) reportProgress(decoded pglogrepl.LSN, sentAt time.Time) error {
	if p, ok := f.probes.takeReached(decoded, sentAt); ok {
		return f.out.CaughtUp(p.askedAt)
	}
	return nil
}

// sendProbes takes probes until it fails or ctx ends. After each one it requests a keepalive, which wakes the follower.
//
// It also notices if the server has given up on the replication connection. A read deadline can't do that job, because a healthy
// server may be silent for minutes while it decodes a transaction.
func (f *follower) sendProbes(ctx context.Context) error {
	var previousEnd pglogrepl.LSN
	lastActive := time.Now()
	for running := true; running; running = pause(ctx, probeInterval) {
		p, slotIsActive, err := f.takeProbe(ctx, previousEnd)
		if err != nil {
			return fmt.Errorf("find the end of the WAL: %w", err)
		}
		if slotIsActive {
			lastActive = time.Now()
		} else if time.Since(lastActive) > answerTimeout {
			return errors.New("the server has dropped the replication connection")
		}
		previousEnd = p.end
		f.probes.add(p)
		if err := f.sendStatus(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (f *follower) takeProbe(ctx context.Context, previousEnd pglogrepl.LSN) (p probe, slotIsActive bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	p.askedAt = time.Now()
	const endQuery = `SELECT pg_current_wal_flush_lsn()::text, (SELECT active_pid FROM pg_replication_slots WHERE slot_name = $1)`
	var sender *int32
	if err := f.pool.QueryRow(ctx, endQuery, f.slot).Scan(&p.end, &sender); err != nil {
		return p, false, err
	}
	// The server flushes an open transaction's WAL in whole pages. In a quiet database, the WAL can therefore end in the middle of
	// a record for many seconds. The follower can't reach such an end, so ask whether the server has anything left to decode.
	if p.end == previousEnd && p.end%walPageBytes == 0 {
		const drainedQuery = `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE pid = $1 AND wait_event ILIKE 'WalSenderWaitForWAL'), clock_timestamp()`
		var drained bool
		var now time.Time
		if err := f.pool.QueryRow(ctx, drainedQuery, sender).Scan(&drained, &now); err != nil {
			return p, false, err
		}
		if drained {
			p.drainedAt = now
		}
	}
	return p, sender != nil, nil
}
