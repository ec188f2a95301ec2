package generate

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// This file and feed.go support life cycle tests, in which an app outlives a single run. See stream/internal/systemtest/longevity.

// Life holds the parts of a [Case] that only life cycle tests use.
type Life struct {
	// Sinks, if set, preserves sink targets across builds. Otherwise each build creates new targets.
	Sinks Sinks
	// Migrations is how many migrations to declare on each store and repartition that has string values.
	Migrations int
	// Spread adds a Repartition after each source.
	Spread bool
	// Overtakes is set if one key's records span two input partitions, so they may be reordered.
	Overtakes bool
	// Former makes Build return the program as it was before the deploy that adds steps (see deploy.go). Deployed is the
	// manifest that this deploy wrote.
	Former   bool
	Deployed *manifest.Manifest
	// isForLife is set by [ForLife].
	isForLife bool
	// Editable is set if the program has spare step indexes for edits. Dropped holds the names of the stores that it
	// declares as dropped, by step.
	Editable bool
	Dropped  map[int][]string
	// Extend, if set, adds operators that the model doesn't know.
	Extend func(*topology.Topology) `json:"-"`
	History
	// advisedMigrations has the options that [Editor.Follow] has added, by step.
	// advisedGroupings has those for the GroupRows in a Regroup step, which has a store of its own.
	advisedMigrations map[int]topology.SerdeOption
	advisedGroupings  map[int][]topology.RepartitionOption
	// hasCopies is set in an edited case if the compiler copies a table into a later stage.
	hasCopies bool

	// events, if set, is returned by Case.Events instead of the generated input.
	events []model.Event
}

// Needs is a set of requirements that a life cycle test places on its case.
type Needs uint8

const (
	// Growth asks for topics that all have the same small number of partitions, and that can get a Repartition.
	Growth Needs = 1 << iota
	// Grace asks for a case for which [Case.OtherGraces] returns at least one program.
	Grace
	// Changes asks for a program that an [Editor] can change, and whose topics all have the same number of partitions.
	Changes
	// ShortWindows asks for a program whose stores all have windows that are much shorter than the input.
	ShortWindows
)

// ForLife returns a case for a life cycle test on a real cluster. It may include sinks, and is usually stateful.
func ForLife(seed uint64, needs Needs) Case {
	adapt := func(c Case) Case {
		c.Program = slices.Clone(c.Program)
		c.Partitions = min(c.Partitions, 3)
		c.Sinks = Sinks{}
		c.isForLife = true
		c.Editable = needs&Changes != 0
		if needs&Growth != 0 {
			c.Partitions = min(c.Partitions, 2)
		}
		for id := range c.Program {
			s := &c.Program[id]
			s.How.Sink = s.Op == model.To && s.Salt%3 == 0
			s.How.Added = false
			if needs&(Growth|Changes) != 0 {
				s.How.Partitions = min(s.How.Partitions, 1)
			}
		}
		return c
	}
	c := adapt(ForCluster(seed, func(c Case) bool {
		c = adapt(c)
		switch {
		case len(c.Input) < 15,
			needs&Growth != 0 && slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.LoadFirst }),
			needs&ShortWindows != 0 && !c.hasOnlyShortWindows(),
			needs&Grace != 0 && c.OtherGraces() == nil:
			return false
		}
		g := graphOf(c.Program)
		blocksRebuilds := func(id int) bool { return g.isQueue(id) || g.usesTimers(id) || g.is(id, model.Global) }
		wantsRebuilds := c.Editable && seed%3 > 0
		if g.shapes == nil || (wantsRebuilds && g.all(blocksRebuilds) != nil) {
			return false
		}
		_, err := c.plans()
		return err == nil && (seed%10 == 0 || g.all(g.hasStore) != nil)
	}))
	c.useDefaultGuardsForLife(seed)
	if c.Editable {
		return c.withRoom()
	}
	return c
}

func (c Case) hasOnlyShortWindows() bool {
	g := graph{steps: c.Program}
	stores := g.all(g.hasStore)
	span := c.endTime() - c.Tail - c.Input[0].Time
	return stores != nil && !slices.ContainsFunc(stores, func(id int) bool {
		s := c.Program[id]
		size := s.Windows.Size + s.Before + s.After
		return size == 0 || 10*(size+s.Grace) > span
	})
}

// AfterReset returns the case as it behaves after a reset. If input has been deleted, the app skips the earliest
// windows as incomplete, so the model must skip them too. first is the manifest that the app wrote after the reset.
func (c Case) AfterReset(first *manifest.Manifest) Case {
	c.Program = slices.Clone(c.Program)
	began := deploy.Deployment(first).Began
	for id := range c.Program {
		c.Program[id].CompleteFrom = 0
		for _, s := range first.Stores {
			if at, found := began[s.Name]; found && s.Operator == stepName(id) {
				c.Program[id].CompleteFrom = s.Windows.PartialUntil(at) + 1
			}
		}
	}
	return c
}

// Has reports whether Build includes a step.
func (c Case) Has(step int) bool { return c.Program[step].Op != model.Absent }

// known returns what is known about the results of each step.
func (c Case) known() []certainty {
	if c.outOfOrder {
		return c.inAnyOrder()
	}
	certain := slices.Repeat([]certainty{whole}, len(c.Program))
	if c.Deployed != nil {
		certain = c.certainties()
	}
	return certain
}

// OtherGraces returns variants of the program in which one step has a different grace period but the results are
// unchanged. A single model run then also describes an app that switches between the variants.
func (c Case) OtherGraces() (programs []model.Program) {
	emitted := model.Run(c.Program, c.Events())
	for id, s := range c.Program {
		if (s.Windows.Kind == "" && s.Op != model.JoinStreams) || c.turnsMatterBehind(id) {
			continue
		}
		for _, grace := range []int64{0, s.Grace / 2, s.Grace + 3, 2*s.Grace + 20} {
			p := slices.Clone(c.Program)
			p[id].Grace = grace
			if grace != s.Grace && reflect.DeepEqual(model.Run(p, c.Events()), emitted) {
				programs = append(programs, p)
			}
		}
	}
	return programs
}

// turnsMatterBehind reports whether any downstream step depends on the moment at which the given step emits its
// results.
func (c Case) turnsMatterBehind(first int) bool {
	behind := map[int]bool{first: true}
	for id, s := range c.Program {
		if !slices.ContainsFunc(s.In, func(in int) bool { return behind[in] }) {
			continue
		}
		behind[id] = true
		if len(s.In) > 1 || s.TTL > 0 || s.Op == model.Process || s.Span > 0 {
			return true
		}
	}
	return false
}

// Listing formats the program, its input and its [Life] options for debugging.
func (c Case) Listing() string {
	var b strings.Builder
	fmt.Fprintf(&b, "the program, with %d partitions and %d migrations, spread: %t\n", c.Partitions, c.Migrations, c.Spread)
	b.WriteString(Case{Program: make(model.Program, len(c.Program))}.Changes(c))
	b.WriteString("its input:\n")
	for _, t := range model.Turns(c.Program, c.Events()) {
		fmt.Fprintf(&b, "\tturn %d: %s-%d %q %q at %d\n", t.At, c.Topic(t.Source), t.Partition, t.Key, t.Value, t.Time)
	}
	return b.String()
}

// Changes lists the steps that another program has removed, added or changed.
func (c Case) Changes(next Case) string {
	var b strings.Builder
	for id, s := range next.Program {
		if reflect.DeepEqual(s, c.Program[id]) {
			continue
		}
		if c.Has(id) {
			fmt.Fprintf(&b, "\t%d was %s\n", id, literal(reflect.ValueOf(c.Program[id])))
		}
		if next.Has(id) {
			fmt.Fprintf(&b, "\t%d: %s\n", id, literal(reflect.ValueOf(s)))
		}
	}
	return b.String()
}

// Sinks maps step indexes to sink targets.
type Sinks map[int]interface{ Stored() []Stored }

// Stored is an output record together with its partition.
type Stored struct {
	plan.Record
	Partition int32
}

// target is the target of a sink. It also keeps its records as they would be in a topic.
type target[K, V any] struct {
	sinktest.Target[K, V]
	key   topology.Serde[K]
	value topology.Serde[V]

	mu     sync.Mutex
	stored []Stored
}

// Write implements sink.Target.
func (t *target[K, V]) Write(ctx context.Context, b sink.Batch[K, V]) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	stored := t.stored
	for _, r := range b.Records {
		raw := plan.Record{Timestamp: r.Time.UnixMilli(), Offset: r.Offset}
		raw.Key, err = t.key.Append(nil, r.Key)
		if err == nil && !r.Null {
			raw.Value, err = t.value.Append(nil, r.Value)
		}
		if err != nil {
			return err
		}
		stored = append(stored, Stored{raw, b.Partition.Number})
	}
	if err = t.Target.Write(ctx, b); err == nil {
		t.stored = stored
	}
	return err
}

func (t *target[K, V]) Stored() []Stored {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.stored)
}

// upserting is a target that is updated by key.
type upserting[K, V any] struct{ *target[K, V] }

func (upserting[K, V]) Upserts() bool { return true }

func targetOf[K, V any](s *step, key topology.Serde[K], value topology.Serde[V]) *target[K, V] {
	if windowed, ok := keysOf(s.shapes[s.id].windows, true).(topology.Serde[K]); ok {
		key = windowed
	}
	t, found := s.Sinks[s.id].(*target[K, V])
	if !found {
		t = &target[K, V]{key: key, value: value}
	}
	if !found && s.Sinks != nil {
		s.Sinks[s.id] = t
	}
	return t
}

// migrations returns the options for [Life.Migrations], numbered from first. The migrations leave values unchanged,
// so they don't affect the results.
func (s *step) migrations(first int) (list []topology.SerdeOption) {
	for i := 0; i < s.Migrations && s.storesStrings(); i++ {
		list = append(list, topology.Migrate(first+i, func(v string) string { return v }))
	}
	if advised := s.advisedMigrations[s.id]; advised != nil {
		list = append(list, advised)
	}
	return list
}

func (s *step) storesStrings() bool {
	switch s.Op {
	case model.Distinct, model.Regroup, model.Top, model.TopBy, model.JoinForeign:
		return false
	case model.Aggregate:
		return !s.inPlace && (s.Fold == model.Reduce || s.Fold == model.Chain || s.Fold == model.Total)
	}
	return true
}
