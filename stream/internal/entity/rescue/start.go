package rescue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Program describes the program that is about to use events topics.
type Program struct {
	App      string
	Plan     *plan.Physical
	Client   *client.Client
	StateDir string
}

// own returns the events topics of the program's entities.
func (p Program) own() (own []catalog.Original) {
	for _, e := range p.Plan.Entities {
		own = append(own, catalog.EventsOf(e.Name))
	}
	return own
}

// used returns the events topics that the program's entities write, or that its topology reads.
func (p Program) used() []catalog.Original {
	used := p.own()
	for _, s := range p.Plan.Sources() {
		o := catalog.EventsOf(entityinfo.EntityOf(s.Name))
		if s.ReadsEvents() && !slices.Contains(used, o) {
			used = append(used, o)
		}
	}
	return used
}

// CheckStart returns a [catalog.Loss] if one of the program's events topics is lost. Call it before creating any topic,
// and before opening the state directory.
func CheckStart(ctx context.Context, p Program) error {
	if err := p.checkCluster(ctx); err != nil {
		return err
	}
	for _, o := range p.own() {
		if err := checkDirectory(ctx, p.Client, p.StateDir, o); err != nil {
			return err
		}
		// The start will be refused for compaction anyway, but the remedy depends on whether events are already gone.
		if settings, err := p.settingsOf(ctx, o.Topic); err == nil && compacts(settings) {
			if err := catalog.RecordGaps(ctx, p.Client, o.Name); err != nil {
				return err
			}
		}
		if err := p.checkStores(ctx, o.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkStores returns an error if an entity's command IDs or pending work are lost.
//
// Only an import accepts that loss. Starting with --accept-lost-records would also accept the loss of any changelog that
// was deleted at the same time, and its store would continue empty.
func (p Program) checkStores(ctx context.Context, entity string) error {
	lost, err := catalog.LostStores(ctx, p.Client, entity)
	if err != nil || lost == "" {
		return err
	}
	h, err := plantopic.ReadHistory(ctx, p.Client, p.App)
	if errors.Is(err, manifest.ErrFirstFormat) || h.Unfinished.Kind == transition.Conversion { // the conversion creates those topics
		return nil
	}
	return fmt.Errorf("%s: see docs/operations/lost-topics.md for how to limit the damage; to accept the loss, stop the app "+
		"and run its program with `--import-events %s=%s --accept-lost-records`, which keeps all events", lost, entity, os.DevNull)
}

func (p Program) checkCluster(ctx context.Context) error {
	topics := p.used()
	for _, name := range manifest.ExternalTopics(p.Plan) { // includes topics that the program only declares or prints
		entity, mayBeEvents := entityinfo.Events.Entity(name)
		if mayBeEvents && p.Plan.Declared[name].Retention == math.MaxInt64 && !slices.Contains(topics, catalog.EventsOf(entity)) {
			topics = append(topics, catalog.EventsOf(entity))
		}
	}
	for _, o := range topics {
		var err error
		if slices.Contains(p.own(), o) {
			err = catalog.CheckEvents(ctx, p.Client, o.Name, p.App)
		} else {
			err = p.checkForeign(ctx, o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// foreignTimeout limits how long another app's topics can delay a start.
const foreignTimeout = 15 * time.Second

// checkForeign checks the events of another app's entity. A reader may lack the permissions for the entity's other
// topics, so it also consults its own history.
func (p Program) checkForeign(ctx context.Context, o catalog.Original) error {
	limited, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	last, id, err := o.Recorded(limited, p.Client)
	if err == nil && last.Number > 0 {
		err = catalog.CheckEvents(limited, p.Client, o.Name, "")
	}
	if loss, isLost := errors.AsType[*catalog.Loss](err); isLost {
		mayBeMirror := id == "" && loss.Damage == catalog.Truncated // a mirror may expire old events
		if !mayBeMirror {
			return loss
		}
	}
	topics, err := p.Client.Topics(ctx, o.Topic)
	if err != nil || topics[o.Topic] != nil {
		return err
	}
	consumed, err := plantopic.ConsumedID(ctx, p.Client, p.App, o.Topic)
	if err != nil || consumed == "" || !slices.Contains(p.used(), o) {
		return err
	}
	_, err = o.Find(ctx, p.Client, consumed)
	return err
}

// unknownTasks returns an entity's tasks in a state directory, unless the cluster has a catalog for the entity.
func unknownTasks(ctx context.Context, c *client.Client, dir string, o catalog.Original) ([]string, error) {
	tasks, err := tasksIn(dir, o.Name)
	if err != nil || len(tasks) == 0 {
		return nil, err
	}
	if last, err := catalog.Read(ctx, c, o.Owner); err != nil || last.Number > 0 {
		return nil, err
	}
	return tasks, nil
}

// checkDirectory returns a [catalog.Loss] if the cluster has never heard of an entity whose events are in a state
// directory. Then all of the entity's topics were deleted, or the whole cluster was.
func checkDirectory(ctx context.Context, c *client.Client, dir string, o catalog.Original) (err error) {
	tasks, err := unknownTasks(ctx, c, dir, o)
	if err != nil || len(tasks) == 0 {
		return err
	}
	disk, err := badger.New(badger.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	for _, task := range tasks {
		if at, isHeld := disk.Held(task, catalog.HistoryStore(o.Name).Name); isHeld && at.Offset > 0 {
			if _, err := o.Find(ctx, c, plantopic.TopicID(at.Log.Topic)); err != nil {
				return fmt.Errorf("the state directory %s holds events: %w", dir, err)
			}
		}
	}
	return nil
}

// CheckReader returns an error if the app's results come from an events topic that an import has replaced since.
func CheckReader(ctx context.Context, p Program) error {
	inputs, _, _ := p.Plan.Topics(p.App)
	for _, o := range p.used() {
		if !slices.Contains(inputs, o.Topic) {
			continue
		}
		if err := catalog.CheckReader(ctx, p.Client, p.App, o.Topic); err != nil {
			return err
		}
	}
	return nil
}
