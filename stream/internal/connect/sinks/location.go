package sinks

import (
	"context"
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// An archive keeps its positions among its files, so only the location that was last written knows which records it has. Its last
// batch may be missing from the group's offset, and a killed process leaves unfinished files there. Asking an archive for a position
// finishes those files, so asking an outdated copy would publish records that the original has since put in another file.
//
// Therefore each of a partition's IDs is only ever written in one location, which a note in the plan topic names. The writer stores
// that note before it commits the ID. A move, a reset or a restore gives the partition a new ID. The writer then calls [writer.leave]
// for the previous one, and from then on ignores whatever the target holds under it.

// retired precedes the location in the note of an ID that the sink has left. Such an ID belongs to no location. Suppose that a team
// copies location A to B while the app runs, moves to B, and then copies B back to A for a rollback. A now holds an outdated
// checkpoint of its own ID, which the writer must ignore.
const retired = "retired from "

// An archive without its position may still have its finished files, so writing the records again could duplicate them.
const positionIsMissing = "%s has no position for the records that the sink has delivered: check the mount and the working directory, or " +
	"replace its folder .open with the original. If you are upgrading from Leat 0.2, keep the previous directory until a later deploy"

// locate returns the position under the partition's ID. The partition needs a new ID if the current one is foreign, or if the user
// accepts that the location has lost its position.
func (w *writer) locate(ctx context.Context) (position int64, needsNewID bool, err error) {
	if w.Target.Location != "" {
		w.locations, err = plantopic.ReadNotes(ctx, w.cfg.Client, w.cfg.App, w.locationKey(""))
		if err != nil {
			return 0, false, err
		}
	}
	if w.isForeign(w.id.TopicID) {
		position, err = w.leave(ctx, checkpoint.SinkPosition{ID: w.id.TopicID, Offset: w.inTarget(w.committed)})
		return max(position, w.committed), true, err
	}
	position, err = w.stored(ctx)
	if err != nil || position >= min(w.committed, w.metadata.Limit) {
		return position, false, err
	}
	if w.Target.Location != "" && position == w.metadata.Begin {
		return w.committed, true, w.continueDespite(fmt.Errorf(positionIsMissing, w.Target.Location))
	}
	w.log.Warn().Int64("from", position).Int64("to", w.committed).Msg("the target has lost its last records, so the sink writes them again")
	return position, false, nil
}

// isForeign reports whether an ID is retired, or belongs to another location than the target's.
func (w *writer) isForeign(id string) bool {
	return w.locations[id] != "" && w.locations[id] != w.Target.Location
}

// leave finishes an ID's files in the location that its note names, retires the ID, and returns its position. delivered is the
// position that the cluster knows of. If the files can't be finished, the ID isn't retired, so the sink will finish them if it returns.
//
// If that location doesn't have the ID, its directory may have been renamed, or mounted under the new location's name. So leave
// finishes the target's files instead, unless they lack a delivered record, as those in an outdated copy do.
func (w *writer) leave(ctx context.Context, delivered checkpoint.SinkPosition) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	previous := strings.TrimPrefix(w.locations[delivered.ID], retired)
	position, err := w.Target.Leave(ctx, previous, w.under(delivered.ID), 0)
	if err == nil && position == 0 {
		position, err = w.Target.Leave(ctx, w.Target.Location, w.under(delivered.ID), delivered.Offset)
	}
	if err != nil {
		return 0, w.continueDespite(fmt.Errorf("finish the files of the previous location %s: %w", previous, err))
	}
	if position < delivered.Offset {
		w.log.Warn().Str("previous", previous).
			Msg("the sink continues with its next record, without the previous location, where a killed process may have left unfinished files")
		return position, nil
	}
	return position, w.noteLocation(ctx, delivered.ID, retired+previous)
}

// continueDespite logs a problem with a location if Config.AcceptLostRecords is set. Otherwise it returns the problem.
func (w *writer) continueDespite(problem error) error {
	if !w.cfg.AcceptLostRecords {
		return fmt.Errorf("%w; to continue here with the next record regardless, start once with --accept-lost-records", problem)
	}
	w.log.Warn().Err(problem).Msg("the sink continues with its next record, although a killed process may have left unfinished files")
	return nil
}

// noteLocation writes an ID's note. The checkpoint can't hold the location, because Leat 0.2 refuses unknown fields during a rolling upgrade.
func (w *writer) noteLocation(ctx context.Context, id, note string) error {
	return plantopic.Write(ctx, w.cfg.Client, w.cfg.App, w.locationKey(id), []byte(note), w.cfg.Now())
}

func (w *writer) locationKey(id string) string {
	return fmt.Sprintf("%s%s/%s", plantopic.LocationPrefix(w.cfg.App), w.partition, id)
}
