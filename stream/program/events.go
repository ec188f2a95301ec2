package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/stream/internal/eventlog"
)

// eventFile is the value of --import-events or --export-events.
type eventFile struct{ entity, path string }

func (f *eventFile) set(value string) error {
	if f.entity != "" {
		return errors.New("run the program once for each entity")
	}
	f.entity, f.path, _ = strings.Cut(value, "=")
	if f.entity == "" || f.path == "" {
		return errors.New("give an entity and a file, as in accounts=accounts.jsonl")
	}
	return nil
}

// copyEvents imports or exports the events of an entity.
func (r *Running) copyEvents(ctx context.Context, file eventFile, imports bool) error {
	i := slices.IndexFunc(r.plan.Entities, func(e entityinfo.Entity) bool { return e.Name == file.entity })
	if i < 0 {
		return fmt.Errorf("the program has no entity %q: use the name that it passes to eventsource.New", file.entity)
	}
	log := &eventlog.Log{
		Client: r.client, Entity: &r.plan.Entities[i], Partitions: r.plan.Declared[file.entity+"-commands"].Partitions,
		Replication: r.Config.ReplicationFactor, Logger: r.log, AcceptLoss: r.Config.AcceptLostRecords,
	}
	if imports {
		f, err := os.Open(file.path)
		if err != nil {
			return err
		}
		defer f.Close()
		added, err := log.Import(ctx, f)
		if err == nil {
			_, err = fmt.Fprintf(r.Stdout, "imported %d new events into %s\n", added, file.entity)
		}
		return err
	}
	if _, err := os.Lstat(file.path); err == nil {
		return fmt.Errorf("%s already exists: choose another name", file.path)
	}
	// A truncated export would look complete, so write to a temporary name and rename the file at the end.
	f, err := os.OpenFile(file.path+".partial", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	events, err := log.Export(ctx, f)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err = os.Rename(f.Name(), file.path); err == nil {
		_, err = fmt.Fprintf(r.Stdout, "exported %d events of %s to %s\n", events, file.entity, file.path)
	}
	return err
}
