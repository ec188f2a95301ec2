package generate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

// This file and build_tables.go translate a model program into the DSL.

type (
	stream = topology.Stream[string, string]
	record = topology.Record[string, string]
)

// Topic returns the topic name for a From, Global or To step. For any other step, it returns the dead letter topic.
func (c Case) Topic(step int) string {
	if c.Program[step].How.Source {
		return plan.FeedTopic(c.appOf(step), stepName(step))
	}
	return cmp.Or(c.Program[step].How.Topic, fmt.Sprint("t", step))
}

// Build returns the program's topology, with prefix prepended to all topic names.
func (c Case) Build(prefix string) *topology.Topology { return c.BuildAll(prefix)[0] }

// BuildAll returns the program's topologies: two if a Cut splits it into two apps, and otherwise one.
func (c Case) BuildAll(prefix string) []*topology.Topology {
	b := &builder{Case: c, top: topology.New(), prefix: prefix, shapes: shapes(c.Program), built: make([]result, len(c.Program))}
	added := c.added()
	for id := range c.Program {
		if c.Former && added[id] {
			continue
		}
		s := &step{builder: b, Step: &c.Program[id], id: id, name: stepName(id), form: c.Program[id].How.Form, result: &b.built[id]}
		s.build()
		s.expect()
	}
	if c.Extend != nil {
		c.Extend(b.top)
	}
	if b.second != nil {
		return []*topology.Topology{b.top, b.second}
	}
	return []*topology.Topology{b.top}
}

func stepName(id int) string { return fmt.Sprint("s", id) }

type builder struct {
	Case
	// second is the app downstream of a Cut, or nil.
	top, second *topology.Topology
	prefix      string
	shapes      []shape
	built       []result
}

// result holds the DSL objects that building a step produced.
type result struct {
	stream *stream
	side   func() *stream
	group  *topology.Grouped[string, string]
	global *topology.GlobalTable[string, string]
	// If the step produces a table, one of the next four fields holds it. numbers and windowedNumbers are used if the
	// table's values aren't strings.
	rows            *table
	windowedRows    *windowedTable
	numbers         *numbers[*table]
	windowedNumbers *numbers[*windowedTable]
	store           *processorStore
}

// step builds one step.
type step struct {
	*builder
	*model.Step
	*result
	id   int
	name string
	// form holds the randomness that the choose method draws from. It starts out as How.Form.
	form int
	// inPlace is set for an aggregation whose functions change their arguments.
	inPlace bool
}

// choose picks one of n equivalent ways to write the step. 0 is always the simplest.
func (s *step) choose(n int) int {
	choice := s.form % n
	s.form /= n
	return choice
}

func (s *step) from(port int) *result { return &s.built[s.In[port]] }

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (s *step) topic() topology.Topic[string, string] {
	return topology.NewTopic(s.prefix+s.Topic(s.id), serde.String, serde.String)
}

// write builds an output, using either To or ToSink.
func write[K, V any](s *step, to func(topology.Topic[K, V], ...topology.Option), toSink func(string, sink.Target[K, V], ...topology.SerdeOption),
	key topology.Serde[K], value topology.Serde[V],
) {
	name := s.topic().Name
	switch {
	case s.How.Sink && s.isKeyed():
		toSink(name, upserting[K, V]{targetOf(s, key, value)}, topology.ValueSerde(value))
	case s.How.Sink:
		toSink(name, targetOf(s, key, value), topology.ValueSerde(value))
	case s.How.History:
		to(topology.NewTopic(name, key, value), topology.WithHistory(), s.version())
	case s.isKeyed():
		to(keyedTopic(name, key, value))
	case s.choose(16)/4 == 1:
		to(topology.NewTopic(name, key, value, topology.WithoutTimeHeader()))
	default:
		to(topology.NewTopic(name, key, value))
	}
}

func keyedTopic[K, V any](name string, key topology.Serde[K], value topology.Serde[V]) topology.Topic[K, V] {
	return topology.NewTopic(name, key, value, topology.Compacted(), topology.Retention(topology.Unlimited))
}

// isKeyed reports whether the output is updated by key. A life checks that no stream repeats a record, so it has a separate
// step for keyed streams.
func (s *step) isKeyed() bool {
	g := graph{s.Program, s.shapes}
	hasStoredRows := g.isTableOutput(s.id) || (s.Editable && g.isResent(s.id))
	return g.isKeyed(s.id) && (hasStoredRows || !s.isForLife)
}

var errPlanned = errors.New("the function fails for this value")

// check returns an error if the step's function is meant to fail on this value.
func (s *step) check(value string) error {
	if s.FailsOn(value) {
		return errPlanned
	}
	return nil
}

// must panics if the step's function is meant to fail on this value. It is for functions that can't return an error.
func (s *step) must(value string) string {
	if err := s.check(value); err != nil {
		panic(err)
	}
	return value
}

// policy returns a policy that drops the records for which the function fails.
func (s *step) policy() topology.ErrorOption {
	if !s.Fails {
		return topology.OnError(topology.Fail())
	}
	switch s.choose(4) {
	case 1:
		return topology.OnError(topology.DeadLetter(s.prefix + s.Topic(s.id)))
	case 2:
		return topology.OnError(topology.Retry(2, time.Millisecond).Then(topology.Skip()))
	case 3:
		return topology.OnError(topology.Skip().PauseAfter(100_000))
	}
	return topology.OnError(topology.Skip())
}

func (s *step) version() topology.VersionOption {
	version := topology.Version(max(1, s.How.Version))
	switch s.How.Past {
	case model.FromNow:
		return version.FromNow()
	case model.FromRetained:
		return version.FromRetained()
	}
	return version
}

// options returns the options of an operator that takes no name.
func (s *step) options() []topology.Option {
	if s.choose(2) == 1 {
		return []topology.Option{s.policy(), s.version(), topology.Named(s.name)}
	}
	return []topology.Option{s.policy(), s.version()}
}

// storeOptions returns the options of an operator with a store, as options of the type O.
func storeOptions[O any](s *step, more ...any) (list []O) {
	form := s.choose(6)
	if s.Editable { // an edit can change what choose returns, so use the index to keep the store's name stable
		form = s.id % 7
	}
	switch form {
	case 1, 2:
		more = append(more, topology.InMemory())
	case 3:
		more = append(more, topology.Formerly(s.name+"-before"))
	}
	if s.TTL > 0 {
		more = append(more, topology.TTL(ms(s.TTL)))
	}
	if s.Fails {
		more = append(more, s.policy())
	}
	for _, m := range s.migrations(2) {
		if s.Op != model.ToTable { // a ToTable may already have this option
			more = append(more, m)
		}
	}
	for _, option := range append(more, s.version()) {
		list = append(list, option.(O))
	}
	return list
}

func (s *step) repartitionOptions() (list []topology.RepartitionOption) {
	if s.How.Partitions > 0 {
		list = append(list, topology.Partitions(s.Partitions+s.How.Partitions-1))
	}
	if s.choose(4) == 1 {
		list = append(list, topology.KeySerde(serde.String), topology.ValueSerde(serde.String))
	}
	if s.Op == model.Regroup {
		return append(list, s.advisedGroupings[s.id]...)
	}
	for _, m := range s.migrations(2) {
		list = append(list, m)
	}
	return list
}

func (s *step) build() {
	route, isRouted := routeOf(s.Program, s.id)
	switch {
	case isRouted && route == s.id:
		s.route(s.from(0).stream)
	case isRouted:
	case s.Op == model.Absent:
		for _, store := range s.Dropped[s.id] {
			s.top.Dropped(store)
		}
	case s.How.Source:
		s.fromSource()
	case s.Op == model.ToTable && s.from(0).rows != nil: // TableFromSource includes this step
		s.rows = s.from(0).rows
	case s.Op == model.From:
		s.stream = s.fromTopic()
		if s.Spread {
			s.stream = s.stream.Repartition(s.name)
		}
	case s.Op == model.Global:
		s.global = s.top.Global(s.topic())
	case s.Op == model.Side:
		s.stream = s.from(0).side()
	case s.Op == model.Aggregate:
		s.aggregate()
	case s.from(0).stream != nil:
		s.stream = s.onStream(s.from(0).stream)
	case s.shapes[s.In[0]].kind == aTable:
		s.onTable()
	default:
		s.onWindowedTable()
	}
}

func (s *step) sourceOptions() []topology.SourceOption {
	list := []topology.SourceOption{s.version()}
	if s.Ahead != defaultAhead || s.Jump != max(defaultJump, s.Disorder) {
		list = append(list, topology.TimeGuards(ms(s.Ahead), ms(s.Jump)))
	}
	if s.How.EventTime {
		list = append(list, topology.EventTime(func(v string) time.Time {
			_, at, _ := strings.Cut(v, "@")
			return time.UnixMilli(model.Parse(at))
		}))
	}
	if s.MovesTime {
		list = append(list, topology.MovesTime(func(v string) bool { return s.Accepts(v) }))
	}
	if s.LoadFirst && !s.How.Source {
		list = append(list, topology.LoadFirst())
	}
	switch form := s.choose(8); {
	case s.Disorder > 0: // keep the source from going idle while its producer is still writing
		list = append(list, topology.Disorder(ms(s.Disorder)), topology.IdleTimeout(time.Hour))
	case form == 1:
		list = append(list, topology.IdleTimeout(time.Minute))
	case form == 2:
		list = append(list, topology.MaxAhead(10*history, topology.Fail()))
	}
	if s.How.Scattered {
		list = append(list, topology.PartitionedBy(topology.OtherHash))
	}
	if keepsOrigin(s.Step) {
		list = append(list, topology.KeepOrigin())
	}
	return list
}

func keepsOrigin(s *model.Step) bool { return s.Op == model.From && !s.How.Source && s.Salt%2 == 1 }

// checkRecord is [step.check] for a function that takes the whole record. If the step reads a source, checkRecord also
// fails unless the record has the right origin. The model has no offsets, so only the topic is compared.
func (s *step) checkRecord(r *record) error {
	if from := &s.Program[s.In[0]]; from.Op == model.From {
		origin, ok := r.Origin()
		if ok != keepsOrigin(from) || (ok && origin.Topic != s.prefix+s.Topic(s.In[0])) {
			return fmt.Errorf("the record has the wrong origin %q", origin.String())
		}
	}
	return s.check(r.Value)
}

// The callbacks passed to operators.
func (s *step) accepts(v string) bool                 { return s.Accepts(s.must(v)) }
func (s *step) key(v string) string                   { return s.Key(s.must(v)) }
func (s *step) value(v string) string                 { return s.Value(s.must(v)) }
func (s *step) join(a, b string) string               { return s.Value(a, b) }
func (s *step) leftJoin(a, b string, has bool) string { return s.outerJoin(a, true, b, has) }

func (s *step) outerJoin(a string, hasA bool, b string, hasB bool) string {
	if hasA != (a != "") || hasB != (b != "") {
		return "wrong arguments"
	}
	return s.Value(a, b)
}

// onStream builds an operator that reads a stream, and returns its result if that is a stream too.
func (s *step) onStream(in *stream) *stream {
	switch s.Op {
	case model.To:
		write(s, in.To, in.ToSink[struct{}], serde.String, serde.String)
	case model.Branch:
		branches := in.Branch(s.accepts)
		s.side = func() *stream { return branches[1] }
		return branches[0]
	case model.Merge:
		var others []*stream
		for port := range s.In[1:] {
			others = append(others, s.from(port+1).stream)
		}
		return in.Merge(others...)
	case model.Async:
		return s.call(in)
	case model.Repartition:
		if s.id == s.forgotten {
			return in
		}
		return in.Repartition(s.name, s.repartitionOptions()...)
	case model.Cut:
		return s.cut(in)
	case model.InOrder:
		return in.InOrder()
	case model.Distinct:
		return in.Distinct(s.name, ms(s.Span), storeOptions[topology.StoreOption](s)...)
	case model.Delay:
		until := func(r *record) time.Time { return time.UnixMilli(s.Until(r.Value, r.Time.UnixMilli())) }
		return in.Delay(s.name, until, storeOptions[topology.TimerOption](s)...)
	case model.Retime:
		return s.retime(in)
	case model.Process:
		return s.process(in)
	case model.GroupBy:
		s.group = in.GroupBy(s.name, s.key, append(s.repartitionOptions(), s.version())...)
	case model.GroupByKey:
		s.group = in.GroupByKey()
	case model.ToTable:
		opts := storeOptions[topology.TableOption](s)
		next := 3
		same := func(v string) string { return v }
		switch s.choose(10) {
		case 1:
			opts = append(opts, topology.Migrate(2, same))
		case 2:
			opts = append(opts, topology.MigrateFrom(2, serde.String, same))
		default:
			next = 2
		}
		for _, m := range s.migrations(next) {
			opts = append(opts, m)
		}
		s.rows = in.ToTable(s.name, opts...)
	case model.ToVersionedTable:
		s.rows = in.ToVersionedTable(s.name, history, storeOptions[topology.StoreOption](s)...)
	case model.JoinTable, model.JoinTableWithin, model.JoinGlobal, model.JoinStreams:
		return s.joinStream(in)
	default:
		return s.transform(in)
	}
	return nil
}

// call builds an Async step, with one record or several in each call.
func (s *step) call(in *stream) *stream {
	opts := storeOptions[topology.AsyncOption](s, topology.Concurrency(1+3*s.choose(3)), topology.CallTimeout(time.Hour))
	if s.choose(3) == 1 {
		opts = append(opts, topology.RateLimit(10_000, time.Second))
	}
	if s.choose(2) == 0 {
		return in.MapValuesAsync(s.name, func(_ context.Context, r *record) (string, error) { return s.Value(r.Value), s.check(r.Value) }, opts...)
	}
	return in.MapValuesBatched(s.name, 2+s.choose(4), func(_ context.Context, batch []*record) (results []topology.CallResult[string], _ error) {
		for _, r := range batch {
			results = append(results, topology.CallResult[string]{Value: s.Value(r.Value), Err: s.check(r.Value)})
		}
		return results, nil
	}, opts...)
}

// history is how long versioned stores keep old versions. It outlasts any input, because each task expires versions
// by its own time, which the model can't imitate.
const history = 10 * 365 * 24 * time.Hour

// transform builds the stateless operators. Most have a variant whose callback takes the whole record.
func (s *step) transform(in *stream) *stream {
	plain := s.choose(2) == 0
	opts := s.options()
	switch op := s.Op; {
	case op == model.Filter && plain:
		return in.Filter(s.accepts, opts...)
	case op == model.Filter:
		return in.FilterRecord(func(r *record) (bool, error) { return s.Accepts(r.Value), s.checkRecord(r) }, opts...)
	case op == model.Peek && plain:
		return in.Peek(func(string) {}, opts...)
	case op == model.Peek:
		return in.PeekRecord(func(*record) error { return nil }, opts...)
	case op == model.MapValues && plain:
		return in.MapValues(s.value, opts...)
	case op == model.MapValues:
		return in.MapValuesRecord(func(r *record) (string, error) { return s.Value(r.Value), s.checkRecord(r) }, opts...)
	case op == model.FlatMapValues && plain:
		return in.FlatMapValues(func(v string) []string { return s.Values(s.must(v)) }, opts...)
	case op == model.FlatMapValues:
		return s.processValues(in, opts)
	case op == model.SelectKey:
		return in.SelectKey(s.key, opts...)
	case op == model.Map && plain:
		return in.Map(func(k, v string) (string, string) { return s.key(v), s.Value(k, v) }, opts...)
	case op == model.Map:
		return in.MapRecord(func(r *record) (string, string, error) {
			return s.Key(r.Value), s.Value(r.Key, r.Value), s.checkRecord(r)
		}, opts...)
	case op == model.FlatMap:
		return in.FlatMap(func(_, v string) (list []topology.KeyValue[string, string]) {
			for _, value := range s.Values(s.must(v)) {
				list = append(list, topology.KeyValue[string, string]{Key: s.Key(value), Value: value})
			}
			return list
		}, opts...)
	}
	panic("generate: unknown operator " + s.Op)
}

func (s *step) joinStream(in *stream) *stream {
	other := s.from(1)
	switch op := s.Op; {
	case op == model.JoinTable && s.Left:
		return in.LeftJoinTable(other.table(), s.leftJoin, s.options()...)
	case op == model.JoinTable:
		return in.JoinTable(other.table(), s.join, s.options()...)
	case op == model.JoinTableWithin:
		joined, unmatched := in.JoinTableWithin(s.name, other.table(), ms(s.Span), s.join, storeOptions[topology.StoreOption](s)...)
		s.side = func() *stream { return unmatched }
		return joined
	case op == model.JoinGlobal && s.Left:
		return in.LeftJoinGlobal(other.global, s.key, s.leftJoin, s.options()...)
	case op == model.JoinGlobal:
		return in.JoinGlobal(other.global, s.key, s.join, s.options()...)
	}
	within := topology.Within(0).Before(ms(s.Before)).After(ms(s.After))
	if s.namesGrace() {
		within = within.Grace(ms(s.Grace))
	}
	opts := storeOptions[topology.StoreOption](s)
	switch {
	case s.Outer:
		return in.OuterJoin(s.name, other.stream, within, s.outerJoin, opts...)
	case s.Left:
		return in.LeftJoin(s.name, other.stream, within, s.leftJoin, opts...)
	}
	return in.Join(s.name, other.stream, within, s.join, opts...)
}
