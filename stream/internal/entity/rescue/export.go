package rescue

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// ErrIncomplete means that the export of a lost topic has written all that it could find, but that more may exist.
var ErrIncomplete = errors.New("the export is incomplete")

// ExportEvents exports an entity's events, and returns their number. If the topic is lost, it collects them from the
// running processes, the state directory and what remains of the topic. It can then return [ErrIncomplete].
func ExportEvents(ctx context.Context, l *eventlog.Log, with status.Credentials, stateDir string, to io.Writer) (int64, error) {
	o := catalog.EventsOf(l.Entity.Name)
	isLost, err := looksLost(ctx, l, stateDir)
	if err != nil {
		return 0, err
	}
	app, err := l.Owner(ctx)
	if err != nil {
		return 0, err
	}
	c := &collector{entity: l.Entity, to: bufio.NewWriter(to), seed: maphash.MakeSeed(), seen: map[uint64]bool{}, versions: map[string]int64{}, newest: map[string]int64{}}
	// Always ask the processes. If all topics were deleted and a new process has created them again, nobody else knows.
	unanswered := Processes{App: app, Client: l.Client, Credentials: with, Log: l.Logger}.EachLine(ctx, o, c.add)
	if !isLost && len(c.seen) == 0 {
		WarnOfUnanswered(l.Logger, unanswered)
		return l.Export(ctx, to)
	}
	skipped := eachInDirectory(ctx, l, stateDir, c.add)
	missing := errors.Join(
		unanswered,
		l.EachRemaining(ctx, func(r *plan.Record) error { return c.add(r.Value) }),
		l.ExportNotes(ctx, c.to),
		l.CheckComplete(ctx, c.versions, c.newest),
	)
	if missing != nil {
		err = eventlog.MarkIncomplete(c.to)
	}
	events := int64(len(c.seen))
	if err := cmp.Or(err, c.to.Flush(), ctx.Err()); err != nil {
		return events, err
	}
	if missing != nil {
		return events, fmt.Errorf("%w, because topic %s is gone or damaged and %w: before you stop any process, repeat the export with the data directory of each "+
			"stopped process and on the machine of each unreachable one, and join the files", ErrIncomplete, o.Topic, errors.Join(missing, skipped))
	}
	if skipped != nil {
		l.Logger.Info().AnErr("reason", skipped).Msg("the state directory couldn't be read, but no events are known to be missing")
	}
	return events, nil
}

// looksLost reports whether the topic is absent, or whether the cluster or a stopped process's directory shows its loss.
func looksLost(ctx context.Context, l *eventlog.Log, stateDir string) (bool, error) {
	o := catalog.EventsOf(l.Entity.Name)
	topics, err := l.Client.Topics(ctx, o.Topic)
	if err != nil || topics[o.Topic] == nil {
		return true, err
	}
	err = catalog.CheckEvents(ctx, l.Client, o.Name, l.App)
	if err == nil {
		err = catalog.RecordGaps(ctx, l.Client, o.Name) // the processes serve their copies only once the catalog shows the loss
	}
	if errors.Is(err, catalog.ErrLost) {
		l.Logger.Info().AnErr("reason", err).Msg("the topic is lost, so the export collects its copies")
		return true, nil
	} else if err != nil {
		return false, err
	}
	unknown, err := unknownTasks(ctx, l.Client, stateDir, o)
	return len(unknown) > 0, err
}

// eachInDirectory calls each for the events in a stopped process's state directory. dir may be "".
func eachInDirectory(ctx context.Context, l *eventlog.Log, dir string, each func(event []byte) error) error {
	if tasks, err := tasksIn(dir, l.Entity.Name); err != nil || len(tasks) == 0 {
		return err
	}
	disk, err := badger.New(badger.Config{Dir: dir, Logger: l.Logger})
	if err != nil {
		// Don't pass on the error's advice to stop the process.
		l.Logger.Debug().Err(err).Msg("opening the state directory failed")
		return fmt.Errorf("the state directory %s was skipped, because it is in use or not writable", dir)
	}
	err = NewCopies(Program{StateDir: dir}, disk, l.Logger).eachEvent(ctx, l.Entity.Name, each)
	return errors.Join(err, disk.Close())
}

// collector writes each event of several overlapping copies once. If two copies disagree about an event, it writes both,
// and the import will report the conflict.
type collector struct {
	entity *entityinfo.Entity
	to     *bufio.Writer
	seed   maphash.Seed
	seen   map[uint64]bool
	// versions holds each key's last version before its first gap, and newest its highest version.
	versions, newest map[string]int64
}

func (c *collector) add(event []byte) error {
	if e, err := c.entity.Code.Normalize(event); err == nil { // an invalid event is exported anyway; an import will report it
		event = e.JSON
		c.newest[e.Key] = max(c.newest[e.Key], e.Version)
		if e.Version == c.versions[e.Key]+1 {
			c.versions[e.Key] = e.Version
		}
	}
	sum := maphash.Bytes(c.seed, event)
	if c.seen[sum] {
		return nil
	}
	c.seen[sum] = true
	return eventlog.WriteLine(c.to, event)
}
