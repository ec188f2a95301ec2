package sinks

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// An archive keeps its positions among its files, so only the location that was last written knows which records it has. Its last
// batch may be missing from the group's offset, and a killed process leaves unfinished files there.
//
// Each of a partition's IDs is only ever written in one location, which a note in the plan topic names. The writer stores that
// note before it commits the ID. A note's value never changes, so a suspended process can't replace it with an outdated one.
// If the note names another location, the sink has moved, even if the current location has a position from a copy or from an
// earlier visit. The writer then finishes the previous location, takes the position from there, and continues under a new ID.

var errUnknownLocation = errors.New("the location has none of the records that the sink has delivered, and Leat 0.2 didn't note where they went: " +
	"upgrade with the previous directory, and change the location in a later deploy")

const movedAnyway = "the sink continues in its new location without the previous one. If a process was killed, that location may have unfinished files"

// leavePrevious returns the location that is noted for the partition's ID, or "" if there is no note. If that is another
// location, leavePrevious finishes the files there, and the target's position then includes their records.
func (w *writer) leavePrevious(ctx context.Context) (previous string, err error) {
	if w.Target.Location == "" {
		return "", nil
	}
	note, err := plantopic.LastNote(ctx, w.cfg.Client, w.cfg.App, w.locationKey())
	if err != nil || note.Value == "" || note.Value == w.Target.Location {
		return note.Value, err
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	if err := w.Target.Leave(ctx, note.Value, w.id); err != nil {
		return note.Value, w.acceptUnfinished(fmt.Errorf("finish the files in the previous location %s: %w", note.Value, err))
	}
	return note.Value, nil
}

// hasMoved reports whether the partition must continue under a new ID, because its records went to another location so far.
// If the location is the same but has no position, the target has lost its records, and must receive them again.
func (w *writer) hasMoved(previous string, position int64) (bool, error) {
	lacksDelivered := position < min(w.committed, w.metadata.Limit)
	switch {
	case previous == w.Target.Location:
		return false, nil
	case position > w.metadata.Limit: // the cluster has lost records, which the caller reports
		return false, nil
	case previous == "" && position == w.metadata.Begin && lacksDelivered:
		return true, w.acceptUnfinished(errUnknownLocation)
	case previous != "" && lacksDelivered:
		w.log.Warn().Str("previous", previous).Msg(movedAnyway)
	}
	return previous != "", nil
}

// acceptUnfinished logs why the previous location can't be finished if Config.AcceptLostRecords is set. Otherwise it returns the cause.
func (w *writer) acceptUnfinished(cause error) error {
	if !w.cfg.AcceptLostRecords {
		return fmt.Errorf("%w; to continue here with the next record regardless, start once with --accept-lost-records", cause)
	}
	w.log.Warn().Err(cause).Msg(movedAnyway)
	return nil
}

// locationKey identifies the note that says where the partition's current ID is written. The checkpoint can't hold the location,
// because Leat 0.2 refuses unknown fields during a rolling upgrade.
func (w *writer) locationKey() string { return fmt.Sprintf("%s/location/%s", w.cfg.App, w.id) }
