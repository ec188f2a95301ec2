// Package projection runs a read model that can be changed without a pause. A new version is built from the start of the events,
// beside the old one, and takes over when it has caught up.
//
//	var totals = projection.New("totals", projection.Table(1, func(t *topology.Topology) *topology.Table[string, int64] {
//		return t.From(payments).GroupByKey().Count("totals")
//	}))
//
//	err := totals.Run(ctx, config)                                // beside the rest of the program
//	n, found, err := totals.Get(ctx, key, stream.After(position)) // in a handler
//
// Each version is an ordinary app with the id <name>-v<number>. The topic <name>-versions has a record for each version that has taken
// over. The highest of them is the current version, for all processes and after restarts. See docs/guides/projections.md.
package projection

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// ErrUnavailable is returned by queries if this process has no version that may answer: the first version has not caught up yet, the
// current one is not part of this program, or [Projection.Run] does not run. Answer with status 503.
var ErrUnavailable = errors.New("projection: no version can answer")

// Projection is a read model with numbered versions. Call Run once. The other methods are safe for concurrent use.
//
// Queries go to the current version. They take the options and return the errors of [stream.View]. In the first 30 seconds
// after the start, they wait for a version to be ready, and later they return [ErrUnavailable] at once.
type Projection[K, V any] struct {
	versions []Version[K, V]
	runner   *runner
	views    map[int]*stream.View[K, V] // by number, without sinks; set before the runner starts
}

// New returns a projection. Its name begins the names of its apps and topics. It can contain letters, digits, '.', '_' and '-'.
//
// List the version that runs now, and after it the new one if there is one. Remove the old one after the takeover, whenever you like.
func New[K, V any](name string, versions ...Version[K, V]) *Projection[K, V] {
	return &Projection[K, V]{versions: slices.Clone(versions), runner: newRunner(name), views: map[int]*stream.View[K, V]{}}
}

// Run runs the current version, and the highest one if that is newer, until ctx ends. Then it returns nil. It returns an error if the
// current version fails. If only the newer one fails, it logs that and continues. It refuses to run two versions that write to the same topic.
//
// A version has caught up when it has processed what its inputs contained a moment ago: two seconds plus ten commit intervals.
// If this program also has the old version, the new one then waits until it runs in as many processes as that. So the takeover does
// not happen in the middle of a rolling deploy. Afterwards the old version stops, and the log says how to delete its data.
//
// config can be that of another app in the process, such as program.Running.Config. Each version gets a copy with:
//   - its own AppID, and the directory projections/<AppID> in StateDir;
//   - an eighth of MemoryBytes if config has an AppID, because that app needs memory too, and otherwise half;
//   - free ports in place of those of Query and LivenessListen, and the default address if Query.Advertise is set;
//   - no Guests, OnState and OnRestore.
func (p *Projection[K, V]) Run(ctx context.Context, config stream.Config) error {
	if !p.runner.ran.CompareAndSwap(false, true) {
		return fmt.Errorf("projection %q has already run: create a new one", p.runner.name)
	}
	var numbers []int
	for _, v := range p.versions {
		numbers = append(numbers, v.number)
	}
	err := p.runner.run(ctx, config, numbers, func(number int) (*instance, error) {
		v, t := p.versions[slices.Index(numbers, number)], topology.New()
		table := v.build(t)
		i, err := newInstance(p.runner.name, v.definition, t, config)
		if err == nil && table != nil {
			p.views[number] = i.app.Table(table)
		}
		return i, err
	})
	if err != nil {
		return fmt.Errorf("projection %q: %w", p.runner.name, err)
	}
	return nil
}

// Current returns the number of the version that has taken over last, as far as this process knows, or 0 if there is none.
// The metric leat_projection_version has the same number.
func (p *Projection[K, V]) Current() int { return p.runner.current() }

// Await is [stream.App.Await] for the current version. Call it before you read from the database of a [Sink].
func (p *Projection[K, V]) Await(ctx context.Context, positions ...stream.Position) error {
	return p.runner.ask(ctx, func(ctx context.Context, i *instance) (bool, error) { return false, i.app.Await(ctx, positions...) })
}

// Get returns the value of a key.
func (p *Projection[K, V]) Get(ctx context.Context, key K, opts ...stream.QueryOption) (value V, found bool, err error) {
	err = p.runner.ask(ctx, func(ctx context.Context, i *instance) (_ bool, err error) {
		if p.views[i.number] == nil {
			return false, errNoTable
		}
		value, found, err = p.views[i.number].Get(ctx, key, opts...)
		return false, err
	})
	return value, found, err
}

// Range yields the entries with from <= key < to in the order of the encoded keys. All of them come from one version. An error ends the
// range. If another version takes over in the middle of it, that is an [ErrUnavailable].
func (p *Projection[K, V]) Range(ctx context.Context, from, to K, opts ...stream.QueryOption) iter.Seq2[stream.Entry[K, V], error] {
	return p.ranging(ctx, func(ctx context.Context, v *stream.View[K, V]) iter.Seq2[stream.Entry[K, V], error] {
		return v.Range(ctx, from, to, opts...)
	})
}

// All is [Projection.Range] for all keys.
func (p *Projection[K, V]) All(ctx context.Context, opts ...stream.QueryOption) iter.Seq2[stream.Entry[K, V], error] {
	return p.ranging(ctx, func(ctx context.Context, v *stream.View[K, V]) iter.Seq2[stream.Entry[K, V], error] {
		return v.All(ctx, opts...)
	})
}

var errNoTable = errors.New("projection: the version is a sink and has no table: call Await, and then read its database")

// ranging returns a range that reads rows from the current version.
func (p *Projection[K, V]) ranging(
	ctx context.Context, rows func(context.Context, *stream.View[K, V]) iter.Seq2[stream.Entry[K, V], error],
) iter.Seq2[stream.Entry[K, V], error] {
	return func(yield func(stream.Entry[K, V], error) bool) {
		err := p.runner.ask(ctx, func(ctx context.Context, i *instance) (begun bool, _ error) {
			if p.views[i.number] == nil {
				return false, errNoTable
			}
			for e, err := range rows(ctx, p.views[i.number]) {
				if err != nil || !yield(e, nil) {
					return begun, err
				}
				begun = true
			}
			return begun, nil
		})
		if err != nil {
			yield(stream.Entry[K, V]{}, err)
		}
	}
}
