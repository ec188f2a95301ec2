package pgsource

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/leatlog/leat/internal/pause"
)

// In Leat 0.1, each source had its own slot, and a publication with the same name. A source moves to the shared slot once, at
// its first start, and neither skips nor repeats a change.

// upgradePosition converts a position of version 1, which ends before layout.Membership. It returns others as they are.
func upgradePosition(encoded []byte) []byte {
	if encoded[0] != 1 {
		return encoded
	}
	const hasOwnSlot, isRestored = 1, 0
	var membershipAndOwner [8 + 4]byte
	return slices.Concat([]byte{positionVersion}, encoded[1:], membershipAndOwner[:], []byte{hasOwnSlot, isRestored})
}

func (n names) ownSlot(source string) string {
	return fmt.Sprintf("leat_%.48s_%08x", forSlotName(n.app+"_"+source), uint32(digest(n.database, n.app, source)))
}

// ownSlotPrefix begins each result of ownSlot.
func (n names) ownSlotPrefix() string { return fmt.Sprintf("leat_%.48s", forSlotName(n.app+"_")) }

// leaveOwnSlot reads the source's own slot up to a point from which the shared slot has all of the table's changes.
func (r *reader) leaveOwnSlot(ctx context.Context) error {
	r.stopWaitingFor(r.member)
	published, err := r.prepare(ctx)
	if err != nil {
		return err
	}
	if err := r.awaitLead(ctx); err != nil {
		return err
	}
	target, err := r.awaitOpenTransactions(ctx) // what they wrote before the table was published isn't in the shared slot
	if err != nil {
		return err
	}
	if err := r.readOwnSlot(ctx, target); err != nil {
		return err
	}
	r.position.startAt(r.position.LSN)
	r.position.Layout.Publication = published.layout().Publication
	r.position.HasOwnSlot = false
	return r.commit()
}

// awaitOpenTransactions waits until the server's current transactions have ended, and returns an LSN after their commits.
func (r *reader) awaitOpenTransactions(ctx context.Context) (after pglogrepl.LSN, err error) {
	var newest string
	if err := r.pool.QueryRow(ctx, `SELECT pg_current_xact_id()::text`).Scan(&newest); err != nil {
		return 0, err
	}
	for range pause.Every(ctx, idleProbeInterval) {
		var haveEnded bool
		if err := r.pool.QueryRow(ctx, `SELECT pg_snapshot_xmin(pg_current_snapshot()) > $1::text::xid8`, newest).Scan(&haveEnded); err != nil {
			return 0, err
		}
		if haveEnded {
			// Unlike the current end of the WAL, the end of a record is sure to be reached.
			err := r.pool.QueryRow(ctx, `SELECT pg_logical_emit_message(true, 'leat', '')::text`).Scan(&after)
			return after, err
		}
	}
	return 0, context.Cause(ctx)
}

func (r *reader) readOwnSlot(ctx context.Context, target pglogrepl.LSN) error {
	if err := r.db.catchUpSlot.Acquire(ctx, 1); err != nil { // so that the sources don't take all WAL senders
		return err
	}
	defer r.db.catchUpSlot.Release(1)
	name := r.db.names.ownSlot(r.name)
	slot, err := r.awaitRelease(ctx, name)
	if err != nil {
		return err
	}
	if !slot.exists || slot.isInvalid {
		return fmt.Errorf("%w: replication slot %s was dropped or has lost its WAL", errGap, name)
	}
	shared := r.publication
	r.publication = name
	defer func() { r.publication = shared }()
	f, err := r.newFollower(ctx)
	if err != nil {
		return err
	}
	stream, err := r.openSlot(ctx, name, name)
	if err != nil {
		return err
	}
	defer stream.close()
	if err := f.beginAlone(stream); err != nil {
		return err
	}
	return f.readUntil(ctx, stream, target)
}

// dropOwnSlot removes what the source has left from Leat 0.1, if anything.
func (r *reader) dropOwnSlot(ctx context.Context) error {
	name := r.db.names.ownSlot(r.name)
	if slot, err := r.lookUpSlot(ctx, name); err != nil || !slot.exists {
		return err
	}
	if err := r.dropSlot(ctx, name); err != nil {
		return err
	}
	log := r.out.Host().Logger
	log.Info("dropped the replication slot that the source had in Leat 0.1", "slot", name)
	if _, err := r.pool.Exec(ctx, "DROP PUBLICATION IF EXISTS "+name); err != nil {
		log.Warn("couldn't drop the publication that the source had in Leat 0.1; it retains no WAL", "publication", name, "error", err)
	}
	return nil
}
