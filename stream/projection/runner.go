package projection

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/follow"
	"github.com/leatlog/leat/stream/internal/pause"
	"github.com/leatlog/leat/topology"
)

// startTime is the time after the start in which queries wait for a version.
const startTime = 30 * time.Second

// runner runs the versions of a projection, and decides which one answers.
//
// The topic of the versions has one record for each takeover, with the number as its key. The current version is the highest
// number and not the last record, so a late write of a slow process cannot bring an old version back.
type runner struct {
	name string
	ran  atomic.Bool

	// run sets these before it sets started.
	log       zerolog.Logger
	topic     *follow.Topic
	instances []*instance // by number
	replaced  *prometheus.GaugeVec

	mu      sync.Mutex
	number  int       // of the current version, or 0
	since   time.Time // of New, and then of Run
	started bool
	ended   bool
	changed chan struct{} // closed and replaced when one of these fields changes
}

// instance is a version with its app.
type instance struct {
	definition
	app    *stream.App
	config stream.Config
	// inputs are the topics that it reads, and events those of them that belong to entities.
	inputs, events []string
	// outputs are the topics to which it writes its results.
	outputs []string
	// ctx ends when the version stops.
	ctx  context.Context
	stop context.CancelFunc
	// ready is closed when all tasks run for the first time.
	ready chan struct{}
}

func newRunner(name string) *runner {
	return &runner{name: name, since: time.Now(), changed: make(chan struct{})}
}

func newInstance(name string, d definition, t *topology.Topology, config stream.Config) (*instance, error) {
	built, err := t.Build()
	if err != nil {
		return nil, err
	}
	i := &instance{definition: d, inputs: inputsOf(built), ready: make(chan struct{})}
	for _, sub := range plan.Open(built).SubTopologies {
		for _, source := range sub.Sources {
			if !source.Internal && source.ValueFormat == entityinfo.EventFormat {
				i.events = append(i.events, source.Name)
			}
		}
		for _, sink := range sub.Sinks {
			if !sink.Internal && !sink.DeadLetter {
				i.outputs = append(i.outputs, sink.Name)
			}
		}
	}
	i.config, err = d.config(name, config)
	if err != nil {
		return nil, err
	}
	if i.config.RestartTask == nil { // the end of a projection usually ends its program, which may also take commands
		i.config.RestartTask = func(stream.TaskFailure) bool { return true }
	}
	ready := sync.OnceFunc(func() { close(i.ready) })
	onState := i.config.OnState
	i.config.OnState = func(from, to stream.State) {
		if to == stream.Running {
			ready()
		}
		if onState != nil {
			onState(from, to)
		}
	}
	i.app, err = stream.New(built, i.config)
	return i, err
}

func (r *runner) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *runner) current() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.number
}

// apply applies a record of the topic.
func (r *runner) apply(record *plan.Record) error {
	number, err := strconv.Atoi(string(record.Key))
	if err != nil {
		return errors.New("the record is not the takeover of a version: give the projection another name")
	}
	r.update(func() {
		if former := min(r.number, number); former > 0 && number != r.number {
			r.replaced.WithLabelValues(appID(r.name, former)).Set(1)
		}
		r.number = max(r.number, number)
	})
	return nil
}

// checkNumbers returns an error unless the numbers of the versions are valid and in order.
func checkNumbers(numbers []int) error {
	if len(numbers) == 0 || numbers[0] < 1 || !slices.IsSorted(numbers) || len(slices.Compact(slices.Clone(numbers))) < len(numbers) {
		return fmt.Errorf("the versions are %v: pass at least one, with numbers from 1 on and in rising order", numbers)
	}
	return nil
}

// run runs the projection until ctx ends. create returns the instance of a version.
func (r *runner) run(ctx context.Context, config stream.Config, numbers []int, create func(number int) (*instance, error)) (err error) {
	r.update(func() { r.since = time.Now() })
	defer r.update(func() { r.ended = true })
	r.log = config.Logger.With().Str("projection", r.name).Logger()
	if r.name == "" || !plan.ValidName(r.name) {
		return errors.New("invalid name: use letters, digits, '.', '_' and '-'")
	}
	if err := checkNumbers(numbers); err != nil {
		return err
	}
	r.replaced = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "leat_projection_replaced", Help: "1 for the app of each version that a later one has replaced, so that it is not meant to run.",
		ConstLabels: prometheus.Labels{"projection": r.name},
	}, []string{"app"})
	if config.Metrics != nil {
		gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "leat_projection_version", Help: "The version of the projection that has taken over last, or 0.",
			ConstLabels: prometheus.Labels{"projection": r.name},
		}, func() float64 { return float64(r.current()) })
		for _, metric := range []prometheus.Collector{gauge, r.replaced} {
			if err := config.Metrics.Register(metric); err != nil {
				return fmt.Errorf("%w: give each projection of a process its own name", err)
			}
			defer config.Metrics.Unregister(metric)
		}
	}
	r.topic, err = follow.Open(ctx, follow.Config{Cluster: config, Name: r.name + "-versions", Settings: plantopic.Config("compact"), Apply: r.apply})
	if err != nil && ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	defer r.topic.Close()
	return r.runVersions(ctx, numbers, create)
}

// runVersions runs the current version and the highest one, if the program has them and they are not obsolete.
func (r *runner) runVersions(ctx context.Context, numbers []int, create func(number int) (*instance, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	current := r.current()
	var running sync.WaitGroup
	var failed atomic.Pointer[error]
	fail := func(err error) {
		failed.CompareAndSwap(nil, &err)
		cancel()
	}
	for _, number := range numbers {
		if isNew := number > current && number == slices.Max(numbers); number != current && !isNew {
			continue
		}
		i, err := create(number)
		if err == nil {
			err = r.checkOutputs(i)
		}
		if err != nil {
			fail(fmt.Errorf("version %d: %w", number, err))
			break
		}
		i.ctx, i.stop = context.WithCancel(ctx)
		r.instances = append(r.instances, i)
	}
	r.update(func() { r.started = true })
	for _, i := range r.instances {
		running.Go(func() {
			if err := r.runVersion(i); err != nil {
				fail(err)
			}
		})
	}
	r.supervise(ctx, fail)
	running.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// checkOutputs returns an error if a new version would write to a topic of the current one. It begins with the first event, so its
// old results would land between the present ones of the current version.
func (r *runner) checkOutputs(next *instance) error {
	for _, current := range r.instances {
		for _, topic := range next.outputs {
			if slices.Contains(current.outputs, topic) {
				return fmt.Errorf("it writes to topic %q, as version %d does, so their results would be mixed: give the new version a topic of its own", topic, current.number)
			}
		}
	}
	return nil
}

// runVersion runs the app of a version until it is stopped. It returns an error if the projection cannot continue without it.
func (r *runner) runVersion(i *instance) error {
	r.awaitEvents(i)
	var catchingUp sync.WaitGroup
	if i.number > r.current() {
		catchingUp.Go(func() { r.takeOverWhenReady(i) })
	}
	err := i.app.Run(i.ctx)
	i.stop()
	catchingUp.Wait()
	_, isRefused := errors.AsType[*stream.PlanError](err)
	switch current := r.current(); {
	case current > i.number:
		r.log.Info().Int("version", i.number).Str("directory", i.config.StateDir).Msgf(
			"the old version has stopped; when it has stopped in all processes, delete its data with `leat app reset %s` and `leat group delete %[1]s`, "+
				"and remove its directory", i.config.AppID)
	case isRefused && r.isReplaced(i):
		r.log.Error().Err(err).Int("version", i.number).Msg("the current version cannot use its state in this program, so queries fail here until the new one has caught up")
	case err != nil && current < i.number && r.instance(current) != nil && r.instance(current).ctx.Err() == nil:
		r.log.Error().Err(err).Int("version", i.number).Msgf("the new version has failed in this process; version %d continues to answer", current)
	default:
		return err
	}
	return nil
}

// isReplaced reports whether a higher version runs in this process.
func (r *runner) isReplaced(i *instance) bool {
	last := r.instances[len(r.instances)-1]
	return last.number > i.number && last.ctx.Err() == nil
}

// awaitEvents waits until the events of entities exist that a version reads. The app of an entity creates them at its first start, and
// often runs in the same program.
func (r *runner) awaitEvents(i *instance) {
	for waited := 0; len(i.events) > 0; waited++ {
		topics, err := r.topic.Client.Topics(i.ctx, i.events...)
		if err != nil || len(topics) == len(i.events) || !pause.For(i.ctx, 100*time.Millisecond) { // the app reports the error
			return
		}
		if waited%600 == 50 {
			r.log.Warn().Strs("topics", i.events).Msg("the projection waits for the topics of events: start the app that runs their entities")
		}
	}
}

// supervise logs each takeover and stops the older versions, until ctx ends.
func (r *runner) supervise(ctx context.Context, fail func(error)) {
	for known := 0; ctx.Err() == nil; {
		r.mu.Lock()
		current := r.number
		changed := r.changed
		r.mu.Unlock()
		if current > known {
			known = current
			for _, i := range r.instances {
				if i.number < current {
					i.stop()
				}
			}
			switch i := r.instance(current); {
			case i == nil:
				r.log.Warn().Int("version", current).Msg("the current version does not run in this process, so its queries fail; " +
					"deploy a program with this version, or wait until a higher one has caught up")
			case i.ctx.Err() != nil && r.isReplaced(i):
			case i.ctx.Err() != nil && ctx.Err() == nil:
				fail(fmt.Errorf("version %d has taken over in other processes, but has failed in this one: see the log", current))
			default:
				r.log.Info().Int("version", current).Msg("the version has taken over and answers the queries")
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// instance returns a version that was started, or nil.
func (r *runner) instance(number int) *instance {
	for _, i := range r.instances {
		if i.number == number {
			return i
		}
	}
	return nil
}

// ask runs a query on the current version. If another one takes over meanwhile, it repeats the query there, unless that
// reports that it has begun to return results.
func (r *runner) ask(ctx context.Context, query func(context.Context, *instance) (begun bool, err error)) error {
	for {
		i, err := r.answering(ctx)
		if err != nil {
			return err
		}
		whileCurrent, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(i.ctx, cancel)
		begun, err := query(whileCurrent, i)
		stop()
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		// The tasks of the old version may have stopped in another process before this one has read the takeover.
		if errors.Is(err, stream.ErrNotOwner) || errors.Is(err, stream.ErrUnreachable) {
			_ = r.topic.Sync(ctx) // without it, the error of the query is returned
		}
		switch replaced := r.current() > i.number; {
		case replaced && !begun:
		case replaced, i.ctx.Err() != nil:
			return fmt.Errorf("%w: version %d of %q has stopped during the query", ErrUnavailable, i.number, r.name)
		default:
			return err
		}
	}
}

// answering returns the current version.
func (r *runner) answering(ctx context.Context) (*instance, error) {
	for synced := false; ; {
		r.mu.Lock()
		current := r.number
		started := r.started
		ended := r.ended
		changed := r.changed
		wait := startTime - time.Since(r.since)
		r.mu.Unlock()
		var i *instance
		var ready <-chan struct{}
		switch {
		case ended:
			return nil, fmt.Errorf("%w: projection %q has stopped", ErrUnavailable, r.name)
		case !started:
		case len(r.instances) == 0 || current > r.instances[len(r.instances)-1].number:
			return nil, fmt.Errorf("%w: version %d of %q has taken over, and this program does not have it", ErrUnavailable, current, r.name)
		case !synced && current > 0 && current < r.instances[len(r.instances)-1].number:
			// Another process may already answer from the new version, and its client must not get the old one here.
			if err := r.topic.Sync(ctx); err != nil {
				return nil, fmt.Errorf("projection %q: look up the current version: %w", r.name, err)
			}
			synced = true
			continue
		default:
			i = r.instance(current)
		}
		if i != nil {
			ready = i.ready
			if wait <= 0 || isClosed(ready) {
				return i, nil
			}
		} else if wait <= 0 {
			return nil, fmt.Errorf("%w: projection %q has not started, or has not caught up yet", ErrUnavailable, r.name)
		}
		select {
		case <-ready:
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: projection %q is starting: %w", ErrUnavailable, r.name, ctx.Err())
		}
		synced = false
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
