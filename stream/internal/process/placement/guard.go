package placement

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/wiring"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// Config configures a [Guard].
type Config struct {
	wiring.Base
	// Deploy is nil unless the app is a rebuild.
	Deploy *Deploy
	// Progress returns a sub-topology's latest progress, which has the inputs' end offsets.
	Progress func(sub int) plan.Progress
	// Joined returns how far the app's tasks have read the inputs of its joins, as of the latest snapshot. The result can be nil.
	Joined func() plan.Offsets
	// TakesSnapshots reports whether this process took the latest snapshot itself, and Hurry requests an early one.
	TakesSnapshots func() bool
	Hurry          func()
	// Wake wakes the workers.
	Wake func()
}

// Guard checks the keys of a process's inputs. It is safe for concurrent use.
type Guard struct {
	cfg Config
	// groups is indexed by sub-topology.
	groups [][]*group
	// all lists the same groups, and byTopic has each checked input's group.
	all     []*group
	byTopic map[string]*group
	// skipped is empty unless the process is a rebuild.
	skipped plantopic.SkippedStrays
}

// New returns a Guard for the plan of cfg.Topics.
func New(ctx context.Context, cfg Config) (_ *Guard, err error) {
	p := cfg.Topics.Plan()
	g := &Guard{cfg: cfg, groups: make([][]*group, len(p.SubTopologies)), byTopic: map[string]*group{}}
	if cfg.Deploy != nil {
		g.skipped, err = plantopic.ReadSkippedStrays(ctx, cfg.Client, plan.ServingApp(cfg.App))
		if err != nil {
			return nil, err
		}
	}
	groupOf := g.newGroups()
	for i := range p.SubTopologies {
		for _, s := range slices.Concat(keys.SourceGroups(&p.SubTopologies[i])...) {
			checked := groupOf[s.FullName(cfg.App)]
			if checked == nil {
				continue
			}
			g.byTopic[s.Name] = checked
			if !slices.Contains(g.groups[i], checked) {
				g.groups[i] = append(g.groups[i], checked)
			}
			if !slices.Contains(g.all, checked) {
				g.all = append(g.all, checked)
			}
		}
	}
	return g, nil
}

// newGroups returns the group for each of the whole program's checked inputs.
func (g *Guard) newGroups() map[string]*group {
	notes := newNotebook(&g.cfg)
	groupOf := map[string]*group{}
	p := g.cfg.program().Plan()
	for i := range p.SubTopologies {
		for _, sources := range keys.SourceGroups(&p.SubTopologies[i]) {
			checked := newGroup(g, notes, &p.SubTopologies[i], sources)
			for _, in := range checked.inputs {
				groupOf[in.Name] = checked
			}
		}
	}
	return groupOf
}

// Start starts the Guard's goroutines. They must run for as long as the workers do.
func (g *Guard) Start() (stop func()) {
	var loops []func(context.Context)
	for _, checked := range g.all {
		loops = append(loops, checked.run)
	}
	return background.Go(context.Background(), loops...)
}

// Prepare loads the rules for a sub-topology. Call it whenever a task opens, after its topics have been looked up and before it commits.
func (g *Guard) Prepare(ctx context.Context, sub int) error {
	for _, checked := range g.groups[sub] {
		if err := checked.prepare(ctx); err != nil {
			return err
		}
	}
	return nil
}

// IsHeld implements worker.Config.IsHeld.
func (g *Guard) IsHeld(sub int) bool {
	return slices.ContainsFunc(g.groups[sub], func(checked *group) bool { return checked.isHeld.Load() })
}

// AwaitsLongScan reports whether a join's tasks are waiting for the check of a large backlog. Their input isn't stuck then.
func (g *Guard) AwaitsLongScan() bool {
	return slices.ContainsFunc(g.all, func(checked *group) bool { return checked.awaitsLongScan(time.Now()) })
}

// Observe must be called after each snapshot, from one goroutine.
func (g *Guard) Observe() {
	for _, checked := range g.all {
		checked.observe()
	}
}

// AddChecked raises the offsets for [Config.Joined] to those that this process has checked.
func (g *Guard) AddChecked(joined plan.Offsets) {
	for _, checked := range g.all {
		checked.addChecked(joined)
	}
}

// Err describes the strays at which the process has stopped, or returns nil.
func (g *Guard) Err() error {
	var found []error
	for _, checked := range g.all {
		found = append(found, checked.err())
	}
	return errors.Join(found...)
}

// Open returns the reader for a source's partition. The caller must close it.
func (g *Guard) Open(p client.Partition) *Reader {
	r := &Reader{guard: g, partition: p}
	if checked := g.byTopic[p.Topic]; checked != nil {
		if rule := checked.currentView().rule.For(p.Topic); rule != nil {
			r.group = checked
			r.input = rule.Input
		}
	}
	for _, checked := range g.all {
		if checked.looksUp(p.Topic) && len(checked.currentView().rule.Group().Inputs) > 0 {
			r.lookups = checked
		}
	}
	if needed := r.neededGroup(); needed != nil {
		needed.open()
	}
	return r
}

// WithoutSkipped removes the strays that the app has skipped from the records that a rebuild has fetched.
func (g *Guard) WithoutSkipped(p client.Partition, records []plan.Record) []plan.Record {
	return g.skipped.Without(p, records)
}
