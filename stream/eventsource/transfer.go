package eventsource

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
	"github.com/leatlog/leat/stream/internal/entity/follow"
	"github.com/leatlog/leat/stream/internal/entity/rescue"
	"github.com/leatlog/leat/stream/internal/query"
)

// Export writes all of the entity's events as JSON lines in the [Event] format, and returns the number of events.
// Each key's events are in order. The app can keep running. Package program offers the same function as --export-events.
// If Export finds that compaction has removed events, it marks the topic as lost, and the app stops processing.
//
// A command that was written to [Entity.Commands] may have recorded no event, for example because it was rejected. The
// file lists such commands after the events, so that [Entity.Import] can restore their outcomes. Pending timeouts,
// calls and parked messages are not exported, but are counted in the last line and in a warning. Use a savepoint to
// preserve them.
//
// Stray records that the entity ignores are logged and omitted. config only needs connection settings.
//
// If the events topic is lost (see [stream.ErrTopicLost]), Export collects the events from the app's running processes,
// using the credentials in config.Query, and from config.StateDir unless a process is using it. If events are missing
// or a process doesn't answer, it writes what it has found and returns [stream.ErrIncompleteExport]. See
// docs/operations/lost-topics.md.
func (e *Entity[S]) Export(ctx context.Context, config stream.Config, to io.Writer) (events int64, err error) {
	return e.def.withLog(config, func(l *eventlog.Log) (int64, error) {
		return rescue.ExportEvents(ctx, l, query.Port(config.Query).Credentials(), config.StateDir, to)
	})
}

// Import adds events from JSON lines to the entity, and returns the number of new events. Package program offers the
// same function as --import-events. Each line needs at least these [Event] fields:
//
//	{"version":1,"key":"ann","type":"Deposited","time":"2026-05-04T09:30:00Z","data":{"Amount":10}}
//
// Import validates all lines before writing any. The entity must know each event's type and fields. Each key's
// versions must continue its stored history without gaps, and its times must not decrease or be in the future. Events
// that are already stored must match, and are skipped, so you can simply rerun an interrupted import.
//
// The entity remembers each imported event's command ID forever. If the same key receives that ID again, no handler
// runs, and the reply contains the imported events.
//
// If the exported entity had pending timeouts, calls or parked messages, importing it elsewhere would lose them, so
// Import fails. Use a savepoint instead, or set config.AcceptLostRecords.
//
// If the events topic is lost, Import recreates it. The input may then consist of several overlapping exports. If events
// are missing, Import names their keys and fails, unless config.AcceptLostRecords is set.
//
// The entity's app must be stopped, and won't start until the import is complete. Sagas do not react to imported
// events. config only needs connection settings, plus ReplicationFactor if the topics don't exist yet.
func (e *Entity[S]) Import(ctx context.Context, config stream.Config, lines io.ReadSeeker) (added int64, err error) {
	return e.def.withLog(config, func(l *eventlog.Log) (int64, error) { return l.Import(ctx, lines) })
}

func (d *definition) withLog(config stream.Config, f func(*eventlog.Log) (int64, error)) (int64, error) {
	if mistakes := d.check(); len(mistakes) > 0 {
		return 0, &bridge.BuildError{Mistakes: mistakes}
	}
	c, err := follow.Connect(config, cmp.Or(config.AppID, d.name))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	n, err := f(&eventlog.Log{
		Client: c, Entity: new(d.planned()), Partitions: d.partitions, Replication: config.ReplicationFactor,
		App: config.AppID, Logger: config.Logger, AcceptLoss: config.AcceptLostRecords,
	})
	if err != nil {
		err = fmt.Errorf("eventsource: %s: %w", d.name, err)
	}
	return n, err
}
