package pgsource

import (
	"context"

	"github.com/jackc/pglogrepl"
)

// A stream of inserts stops at a gap, but the slot goes on keeping the inserts after that gap.
//
// Suppose that the slot is lost at 12:00 and created again at 12:05, and that the operator starts the source over at 15:00.
// The inserts of those five minutes can only come from the table. The later ones are in the slot, even if their rows have been
// cleaned up. So the source emits the table's rows, and then continues from 12:05 instead of from its snapshot.

// gapNote is the key of the note with the position at which a stream has stopped. Unlike a position, a note survives starting over.
const gapNote = "position before the gap"

// stopAtGap stores the stream's position for the time when it starts over, and returns the error that stops it.
func (r *reader) stopAtGap(reason error) error {
	encoded, err := r.position.appendTo(nil)
	if err != nil {
		return err
	}
	if err := r.out.Note(gapNote, encoded); err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	return cannotResume("%v; stop deleting the table's rows now, because starting over can only recover the missed inserts "+
		"from the rows that it has then, and not at all with pgsource.OnlyNewRows", reason)
}

// positionBeforeGap returns the position at which a stream has stopped before it was started over. Otherwise it returns the
// zero position.
func (r *reader) positionBeforeGap() (position, error) {
	if r.mapping.isTable() {
		return position{}, nil
	}
	notes, err := r.out.Notes()
	if err != nil {
		return position{}, err
	}
	return decodePosition(notes[gapNote])
}

// rewindToGap moves the position from a new snapshot back to the first insert after a gap that the slot still has.
func (r *reader) rewindToGap(ctx context.Context, before position, snapshot pglogrepl.LSN) error {
	if err := r.out.Note(gapNote, nil); err != nil {
		return err
	}
	isReplaced := before.Layout.Table != r.position.Layout.Table // then the source has read all of the previous table's inserts
	if isReplaced || r.server.explainLoss(before, snapshot) != nil {
		return nil
	}
	slot, err := r.lookUpSlot(ctx, r.db.names.slot)
	switch {
	case err != nil:
		return err
	case slot.has(before.LSN):
		r.position.LSN = before.LSN
		r.position.Last = before.Last
		r.position.Emitted = before.Emitted
	case slot.has(snapshot):
		r.position.startAt(slot.confirmed)
	}
	return nil
}
