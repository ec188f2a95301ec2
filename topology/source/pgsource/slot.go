package pgsource

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/leatlog/leat/internal/pause"
)

const (
	// releasePatience is how long the server may take to release a slot after its connection has closed.
	releasePatience = 2 * time.Second
	releasePoll     = 50 * time.Millisecond

	// After a slot is created, the next one must wait for firstLossBackoff. That time grows fourfold with each further loss.
	firstLossBackoff   = time.Second
	longestLossBackoff = 15 * time.Minute
	// lossMemory is how long a slot must last for earlier losses to be forgotten.
	lossMemory = 6 * time.Hour
)

// errGap is the kind of errStale in which the slot no longer has the changes after the position. It has the same text.
var errGap = fmt.Errorf("%w", errStale)

// slotState describes a replication slot.
type slotState struct {
	exists, isActive bool
	// isInvalid is set if the server has removed WAL that the slot needs.
	isInvalid bool
	confirmed pglogrepl.LSN
}

// isUsable reports whether the slot is keeping the server's new transactions.
func (s slotState) isUsable() bool { return s.exists && !s.isInvalid }

// has reports whether the slot can still send the transactions from an LSN on.
func (s slotState) has(lsn pglogrepl.LSN) bool { return s.isUsable() && s.confirmed <= lsn }

func (s *session) lookUpSlot(ctx context.Context, name string) (slot slotState, err error) {
	const query = `SELECT slot_name IS NOT NULL, active IS TRUE, wal_status IS NOT DISTINCT FROM 'lost', coalesce(confirmed_flush_lsn, '0/0')::text
		FROM (SELECT) one LEFT JOIN pg_replication_slots ON slot_name = $1`
	err = s.pool.QueryRow(ctx, query, name).Scan(&slot.exists, &slot.isActive, &slot.isInvalid, &slot.confirmed)
	return slot, err
}

// awaitRelease is like lookUpSlot, but gives the server a moment to release the slot.
func (s *session) awaitRelease(ctx context.Context, name string) (slotState, error) {
	deadline := time.Now().Add(releasePatience)
	for {
		slot, err := s.lookUpSlot(ctx, name)
		if err != nil || !slot.isActive || time.Now().After(deadline) {
			return slot, err
		}
		if !pause.For(ctx, releasePoll) {
			return slot, context.Cause(ctx)
		}
	}
}

// ensureSlot creates the permanent slot if it is missing or invalid. It reports whether another process is reading the slot.
func (s *session) ensureSlot(ctx context.Context) (isTaken bool, err error) {
	name := s.db.names.slot
	slot, err := s.awaitRelease(ctx, name)
	switch {
	case err != nil:
		return false, err
	case !slot.exists:
		s.slotLoss = fmt.Sprintf("replication slot %s was dropped, or lost in a failover", name)
	case slot.isInvalid:
		s.slotLoss = fmt.Sprintf("the server has removed WAL that replication slot %s needed; consider raising max_slot_wal_keep_size", name)
		if err := s.dropSlot(ctx, name); err != nil {
			return false, err
		}
	default:
		return slot.isActive, nil
	}
	return false, s.createSlot(ctx)
}

// createSlot creates the permanent slot, once the server's open transactions have ended.
func (s *session) createSlot(ctx context.Context) error {
	s.db.mu.Lock()
	notBefore := s.db.losses.nextCreation()
	s.db.mu.Unlock()
	if time.Now().Before(notBefore) {
		return fmt.Errorf("replication slot %s was lost again, so the tables will only be reloaded at %s: "+
			"raise max_slot_wal_keep_size, or find out who drops the slot", s.db.names.slot, notBefore.Format(time.RFC3339))
	}
	var hasFailoverSlots bool
	if err := s.pool.QueryRow(ctx, `SELECT current_setting('server_version_num')::int >= 170000`).Scan(&hasFailoverSlots); err != nil {
		return err
	}
	create := `SELECT FROM pg_create_logical_replication_slot($1, 'pgoutput')`
	if hasFailoverSlots {
		create = `SELECT FROM pg_create_logical_replication_slot($1, 'pgoutput', failover => true)`
	}
	name := s.db.names.slot
	s.db.log.Warn("creating a replication slot, once the server's open transactions have ended: "+
		"drop the slot when you retire this app, or it will fill the server's disk",
		"drop_with", s.db.names.dropStatements())
	if _, err := s.pool.Exec(ctx, create, name); err != nil {
		return fmt.Errorf("create replication slot %s: %w", name, err)
	}
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	s.db.losses.noteCreation(time.Now())
	return nil
}

// slotLosses spaces out new slots. Each one reloads all tables, and if a load causes the next loss, they would never stop.
type slotLosses struct {
	created time.Time
	backoff time.Duration
}

func (l *slotLosses) nextCreation() time.Time { return l.created.Add(l.backoff) }

func (l *slotLosses) noteCreation(now time.Time) {
	if now.Sub(l.created) > lossMemory {
		l.backoff = 0
	}
	l.created = now
	l.backoff = min(max(4*l.backoff, firstLossBackoff), longestLossBackoff)
}

// dropSlot drops a slot if it exists.
func (s *session) dropSlot(ctx context.Context, name string) error {
	if _, err := s.awaitRelease(ctx, name); err != nil {
		return err
	}
	_, err := s.pool.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1`, name)
	if err != nil {
		return fmt.Errorf("drop replication slot %s: %w", name, err)
	}
	return nil
}

// openSlot starts to read a permanent slot. The caller must close the result.
func (s *session) openSlot(ctx context.Context, name string, publications ...string) (*replication, error) {
	return s.openStream(ctx, name, func(stream *replication) error {
		if err := stream.begin(ctx, publications); err != nil {
			return err
		}
		// Only now that we hold the slot can nobody else move it.
		slot, err := s.lookUpSlot(ctx, stream.slot)
		stream.start = slot.confirmed
		return err
	})
}

// openCopy starts to read a temporary copy of the app's slot. The caller must close the result, which drops the copy.
func (s *session) openCopy(ctx context.Context) (*replication, error) {
	return s.openStream(ctx, s.db.names.newTemporarySlot(), func(stream *replication) error {
		query := fmt.Sprintf(`SELECT lsn FROM pg_copy_logical_replication_slot('%s', '%s', true)`, s.db.names.slot, stream.slot)
		results, err := stream.conn.Exec(ctx, query).ReadAll()
		if err != nil {
			return fmt.Errorf("make a temporary copy of replication slot %s: %w", s.db.names.slot, err)
		}
		stream.start, err = pglogrepl.ParseLSN(string(results[0].Rows[0][0]))
		return errors.Join(err, stream.begin(ctx, s.db.names.publications()))
	})
}

// openStream connects for a slot and calls start. It closes the connection if start fails.
func (s *session) openStream(ctx context.Context, slot string, start func(*replication) error) (*replication, error) {
	conn, err := s.connectForReplication(ctx)
	if err != nil {
		return nil, err
	}
	stream := newReplication(ctx, conn, slot)
	if err := start(stream); err != nil {
		stream.close()
		return nil, err
	}
	return stream, nil
}
