package sinks

import (
	"context"
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// An archive keeps its positions among its files, so only the location that was last written knows which records it has. Its last
// batch may be missing from the group's offset, and a killed process leaves unfinished files there.
//
// Each of a partition's IDs is only ever written in one location, which a note in the plan topic names. The writer stores that
// note before it commits the ID. Since an ID's location never changes, a suspended process can't note an outdated one.
//
//   - If the current ID belongs to another location, the sink has moved. The writer finishes the previous location, takes the
//     position from there, and continues under a new ID. The previous ID is then retired: it belongs to no location any more.
//   - Whatever the target holds under an ID that doesn't belong to it may be an outdated or incomplete copy. The writer ignores it,
//     with the one exception in [writer.leave].

// retired precedes the location in a retired ID's note. The location is still needed if the process dies before it commits a new ID.
const retired = "retired from "

// An archive without its position may still have its finished files, so writing the records again could duplicate them.
const positionIsMissing = "%s has no position for the records that the sink has delivered: check the mount and the working directory, or " +
	"replace its folder .open with the original. If you are upgrading from Leat 0.2, keep the previous directory until a later deploy"

// locate returns the position under the partition's ID, and reports whether the partition must continue under a new ID. That is
// the case if the ID doesn't belong to the target's location, or if the user accepts that the location has lost its position.
func (w *writer) locate(ctx context.Context) (position int64, moved bool, err error) {
	if w.Target.Location != "" {
		w.locations, err = plantopic.ReadNotes(ctx, w.cfg.Client, w.cfg.App, w.locationKey(""))
		if err != nil {
			return 0, false, err
		}
	}
	previous := strings.TrimPrefix(w.locations[w.id.TopicID], retired)
	if w.isForeign(w.id.TopicID) {
		position, err = w.leave(ctx, previous)
	} else {
		position, err = w.stored(ctx)
		lacksPosition := position == w.metadata.Begin && position < min(w.committed, w.metadata.Limit)
		if err != nil || w.Target.Location == "" || !lacksPosition {
			return position, false, err
		}
		err = fmt.Errorf(positionIsMissing, w.Target.Location)
	}
	if err != nil && !w.cfg.AcceptLostRecords {
		return 0, false, fmt.Errorf("%w; to continue here with the next record regardless, start once with --accept-lost-records", err)
	}
	if err != nil || position < w.inTarget(w.committed) {
		// The ID isn't retired, so that the sink will finish its files if it returns there.
		w.log.Warn().Err(err).Str("previous", previous).
			Msg("the sink continues with its next record, without the previous location, where a killed process may have left unfinished files")
		return max(position, w.committed), true, nil
	}
	return max(position, w.committed), true, w.noteLocation(ctx, retired+previous)
}

// isForeign reports whether an ID is retired, or belongs to another location than the target's.
func (w *writer) isForeign(id string) bool {
	return w.locations[id] != "" && w.locations[id] != w.Target.Location
}

// leave finishes the partition's files in a previous location, and returns the position there.
//
// If that location doesn't have the partition, its directory may have been renamed, or mounted under the new location's name. So
// leave finishes the target's own files instead, unless they lack a delivered record, as those in an outdated copy do.
func (w *writer) leave(ctx context.Context, previous string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	position, err := w.Target.Leave(ctx, previous, w.id, 0)
	if err == nil && position == 0 {
		position, err = w.Target.Leave(ctx, w.Target.Location, w.id, w.committed)
	}
	if err != nil {
		return 0, fmt.Errorf("finish the files of the previous location %s: %w", previous, err)
	}
	return position, nil
}

// noteLocation writes the current ID's note.
func (w *writer) noteLocation(ctx context.Context, note string) error {
	return plantopic.Write(ctx, w.cfg.Client, w.cfg.App, w.locationKey(w.id.TopicID), []byte(note), w.cfg.Now())
}

// locationKey identifies the note that says where one of the partition's IDs is written. The checkpoint can't hold the location,
// because Leat 0.2 refuses unknown fields during a rolling upgrade.
func (w *writer) locationKey(id string) string {
	return fmt.Sprintf("%s/location/%s/%s", w.cfg.App, w.partition, id)
}
