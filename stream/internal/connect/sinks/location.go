package sinks

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// An archive keeps its positions among its files, so it has none in a new location. Only the previous location knows which
// records it has. Its last batch may be missing from the group's offset, and a killed process leaves unfinished files there.
// So before a partition continues in a new location, its writer finishes the previous one, and takes the position from there.

var errUnknownLocation = errors.New("the location has none of the records that the sink has delivered, and Leat 0.2 didn't note where they went: " +
	"upgrade with the previous directory, and change the location in a later deploy")

// relocate reports whether the target has no position because the partition's records went to another location so far. If so, it
// returns the first offset that the other location lacks. If the location is the same, the target has lost its records, and must
// receive them again.
func (w *writer) relocate(ctx context.Context, position int64) (next int64, relocated bool, err error) {
	mayHaveWritten := w.metadata.Limit > w.metadata.Begin
	if w.Target.Location == "" || position != w.metadata.Begin || !mayHaveWritten {
		return 0, false, nil
	}
	note, err := plantopic.LastNote(ctx, w.cfg.Client, w.cfg.App, w.locationKey())
	switch previous := note.Value; {
	case err != nil, previous == w.Target.Location, previous == "" && w.committed == position:
		return 0, false, err
	case previous == "":
		err = errUnknownLocation
	default:
		next, err = w.leave(ctx, previous)
	}
	if err != nil && !w.cfg.AcceptLostRecords {
		return 0, false, fmt.Errorf("%w; to continue here with the next record regardless, start once with --accept-lost-records", err)
	}
	if err != nil || next < w.committed {
		w.log.Warn().Err(err).Str("previous", note.Value).
			Msg("the sink continues in its new location without the previous one. If a process was killed, that location may have unfinished files")
	}
	return max(next, w.committed), true, nil
}

// leave finishes the partition's files in a previous location, and returns the position there.
func (w *writer) leave(ctx context.Context, previous string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	position, err := w.Target.Leave(ctx, previous, w.id)
	if err != nil {
		return 0, fmt.Errorf("finish the files in the previous location %s: %w", previous, err)
	}
	return min(position, w.metadata.Limit), nil // after a restore, later offsets stand for other records
}

// locationKey identifies the note in the plan topic that says where the partition was last written. The checkpoint can't
// hold that, because Leat 0.2 refuses unknown fields during a rolling upgrade.
func (w *writer) locationKey() string { return fmt.Sprintf("%s/location/%s", w.cfg.App, w.partition) }
