package eventsource

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/eventlog"
)

// Export writes all events of the entity as JSON lines, in the form of [Event], and returns their number. The events of each key are in order.
// It changes nothing, and the app may be running. The option --export-events of package program does the same.
//
// After the events, the file lists the stream commands that recorded no event, so that [Entity.Import] can restore their outcomes.
// Pending timeouts, calls and parked messages are only counted, in the last line and in a warning. A savepoint includes them.
//
// Stray records, which the entity ignores, are left out and logged. config needs only the settings of the connection.
func (e *Entity[S]) Export(ctx context.Context, config stream.Config, to io.Writer) (events int64, err error) {
	return e.def.withLog(config, func(l *eventlog.Log) (int64, error) { return l.Export(ctx, to) })
}

// Import adds the events in JSON lines to the entity, and returns how many of them were new. The option --import-events of package program
// does the same. A line needs at least these fields of [Event]:
//
//	{"version":1,"key":"ann","type":"Deposited","time":"2026-05-04T09:30:00Z","data":{"Amount":10}}
//
// It reads the lines twice, and writes nothing unless all of them are right: the entity understands each event completely, the versions of a
// key follow each other and those that are stored, and its times neither go back nor lie in the future. An event that is stored already
// must be the same, and is skipped. So an import that was interrupted can simply run again.
//
// The entity will remember the command ID of each imported event for ever. If a stream or a caller sends that ID to the same key again,
// the reply has the imported events, and nothing is decided.
//
// If the exported entity had pending timeouts, calls or parked messages, an import anywhere else would lose them, and is refused. Use a
// savepoint, or set config.AcceptLostRecords.
//
// The app of the entity must be stopped, and does not start until the import is complete. Sagas do not react to imported events. config
// needs only the settings of the connection, and ReplicationFactor if the topics do not exist yet.
func (e *Entity[S]) Import(ctx context.Context, config stream.Config, lines io.ReadSeeker) (added int64, err error) {
	return e.def.withLog(config, func(l *eventlog.Log) (int64, error) { return l.Import(ctx, lines) })
}

func (d *definition) withLog(config stream.Config, f func(*eventlog.Log) (int64, error)) (int64, error) {
	if mistakes := d.check(); len(mistakes) > 0 {
		return 0, &bridge.BuildError{Mistakes: mistakes}
	}
	c, err := client.New(client.Config{
		Bootstrap: config.Bootstrap, Dialer: config.Dialer, TLS: config.TLS, SASL: config.SASL,
		ClientID: cmp.Or(config.AppID, d.name), Logger: config.Logger, RetryTimeout: cmp.Or(config.StartTimeout, time.Minute),
	})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	n, err := f(&eventlog.Log{
		Client: c, Entity: new(d.planned()), Partitions: d.partitions, Replication: config.ReplicationFactor,
		Logger: config.Logger, AcceptLoss: config.AcceptLostRecords,
	})
	if err != nil {
		err = fmt.Errorf("eventsource: %s: %w", d.name, err)
	}
	return n, err
}
