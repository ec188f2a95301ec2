package generate

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	table         = topology.Table[string, string]
	windowedTable = topology.WindowedTable[string, string]
	windowedKey   = topology.WindowedKey[string]
	ranking       = []topology.KeyValue[string, string]
)

// numbers is a table whose values are numbers.
type numbers[T any] struct {
	// text returns the table with its values converted to strings. Each downstream step calls it separately, because
	// sharing one conversion could change the order in which those steps receive updates.
	text func() T
	// write, if set, builds a To step that writes the numbers directly, without calling text.
	write func(to *step)
	// repeatIn calls RepeatIn. It is nil for a table without windows.
	repeatIn func(name string, w topology.Windows, opts []topology.WindowOption) *numbers[T]
}

func numbersOf[N int64 | float64](t *topology.Table[string, N]) *numbers[*table] {
	return &numbers[*table]{
		text:  func() *table { return t.MapValues(text[N]) },
		write: func(to *step) { write[string, N](to, t.To, t.ToSink[struct{}], serde.String, decimal[N]{}) },
	}
}

func windowedNumbersOf[N int64 | float64](t *topology.WindowedTable[string, N]) *numbers[*windowedTable] {
	return &numbers[*windowedTable]{
		text: func() *windowedTable { return t.MapValues(text[N]) },
		write: func(to *step) {
			write[windowedKey, N](to, t.To, t.ToSink[struct{}], keysOf(to.shapes[to.id].windows, false), decimal[N]{})
		},
		repeatIn: func(name string, w topology.Windows, opts []topology.WindowOption) *numbers[*windowedTable] {
			return windowedNumbersOf(t.RepeatIn(name, w, opts...))
		},
	}
}

func text[N int64 | float64](n N) string { return model.Decimal(float64(n)) }

func (r *result) table() *table {
	if r.numbers != nil {
		return r.numbers.text()
	}
	return r.rows
}

func (r *result) windowedTable() *windowedTable {
	if r.windowedNumbers != nil {
		return r.windowedNumbers.text()
	}
	return r.windowedRows
}

func nameOf(k windowedKey) string { return model.Name(k.Key, model.Window{Start: k.Start, End: k.End}) }

// decimal writes numbers as text.
type decimal[N int64 | float64] struct{}

func (decimal[N]) Name() string                           { return "decimal" }
func (decimal[N]) Append(dst []byte, n N) ([]byte, error) { return append(dst, text(n)...), nil }

func (decimal[N]) Decode(src []byte) (N, error) {
	f, err := strconv.ParseFloat(string(src), 64)
	return N(f), err
}

// keysOf returns the key serde for a windowed table. ofSink selects the serde used by a sink's topic. Other
// topics encode both of a window's bounds, because Leat would otherwise refuse every deploy that resizes their windows.
func keysOf(w model.Windows, ofSink bool) topology.Serde[windowedKey] {
	hasFixedSize := w.Kind == model.Hopping || w.Kind == model.Sliding
	switch {
	case ofSink && hasFixedSize:
		return serde.Windowed(serde.String, ms(w.Size))
	case w.Kind == model.Session:
		return serde.Session(serde.String)
	case ofSink:
		unit := map[model.WindowKind]plan.CalendarUnit{model.Days: plan.Days, model.Weeks: plan.Weeks, model.Months: plan.Months}[w.Kind]
		return plan.CalendarKeys(serde.String, &plan.Calendar{Unit: unit, Zone: model.Zone, First: time.Monday})
	}
	return serde.Calendar(serde.String)
}

func (s *step) windows() (w topology.Windows) {
	switch of := s.Windows; of.Kind {
	case model.Hopping:
		w = topology.Hopping(ms(of.Size), ms(of.Advance))
		if of.Size == of.Advance {
			w = topology.Tumbling(ms(of.Size))
		}
	case model.Session:
		w = topology.Session(ms(of.Size))
	case model.Sliding:
		w = topology.Sliding(ms(of.Size))
	case model.Days:
		w = topology.Days(model.Zone)
	case model.Weeks:
		w = topology.Weeks(model.Zone, time.Monday)
	case model.Months:
		w = topology.Months(model.Zone)
	}
	if s.namesGrace() {
		w = w.Grace(ms(s.Grace))
	}
	return w
}

// fold is an Aggregate's callback. foldSecond is the callback for a Cogroup's second input.
func (s *step) fold(a, v string) string {
	s.must(v)
	if s.Fold == model.Total {
		return model.Text(model.Parse(a) + s.Number(v))
	}
	return s.Value(a, v)
}

func (s *step) foldSecond(a, v string) string { return s.fold(a, v+"'") }

func (s *step) foldRecord(a string, r *record) (string, error) {
	if err := s.check(r.Value); err != nil {
		return a, err
	}
	return s.fold(a, r.Value), nil
}

func plus(a, b string) string  { return model.Text(model.Parse(a) + model.Parse(b)) }
func minus(a, b string) string { return model.Text(model.Parse(a) - model.Parse(b)) }

// tally is an aggregate that its functions change in place.
type tally struct{ Sum string }

// take merges other into t and deliberately corrupts other. This exposes any aggregate that is wrongly shared by two
// windows.
func (t *tally) take(other *tally) *tally {
	t.Sum = plus(t.Sum, other.Sum)
	other.Sum = "1000000"
	return t
}

func talliesOf(t *topology.WindowedTable[string, *tally]) *numbers[*windowedTable] {
	return &numbers[*windowedTable]{
		text: func() *windowedTable { return t.MapValues(func(t *tally) string { return t.Sum }) },
		repeatIn: func(name string, w topology.Windows, opts []topology.WindowOption) *numbers[*windowedTable] {
			return talliesOf(t.RepeatIn(name, w, opts...))
		},
	}
}

func (s *step) foldInPlace(t *tally, r *record) (_ *tally, err error) {
	t = cmp.Or(t, new(tally))
	t.Sum, err = s.foldRecord(t.Sum, r)
	return t, err
}

// chooseMerger reports whether an aggregation gets a Merger, and sets s.inPlace. It makes the step's first choices.
func (s *step) chooseMerger() bool {
	kind := s.Windows.Kind
	cogroup := len(s.In) > 1
	allowed := (kind != model.Sliding || s.Windows.OnClose) && (kind != "" || !cogroup)
	hasMerger := s.Fold == model.Total && (kind == model.Session || (allowed && s.choose(4) < 3))
	hasFixedSize := kind == model.Hopping || kind == model.Sliding
	s.inPlace = hasMerger && hasFixedSize && !cogroup && s.choose(2) == 0
	return hasMerger
}

func (s *step) aggregate() {
	if shorter, found := repeatedFrom(s.Program, s.id); found {
		s.repeatIn(shorter)
		return
	}
	var opts []any
	kind := s.Windows.Kind
	cogroup := len(s.In) > 1
	if s.chooseMerger() {
		if s.inPlace {
			opts = append(opts, topology.Merger((*tally).take))
		} else {
			opts = append(opts, topology.Merger(plus))
		}
	}
	if s.How.AnyOrder {
		opts = append(opts, topology.AnyOrder())
	}
	if kind != "" {
		s.aggregateInWindows(opts)
		return
	}
	forTable := func() []topology.TableOption { return storeOptions[topology.TableOption](s, opts...) }
	g := s.from(0).group
	switch {
	case cogroup:
		s.rows = g.Cogroup(s.fold).Cogroup(s.from(1).group, s.foldSecond).Aggregate(s.name, forTable()...)
	case s.Fold == model.Count:
		s.numbers = numbersOf(g.Count(s.name, forTable()...))
	case s.Fold == model.Sum && s.choose(2) == 0:
		s.numbers = numbersOf(g.Sum(s.name, s.Number, forTable()...))
	case s.Fold == model.Sum:
		s.numbers = numbersOf(g.Sum(s.name, func(v string) float64 { return float64(s.Number(v)) }, forTable()...))
	case s.Fold == model.Min:
		s.numbers = numbersOf(g.Min(s.name, s.Number, forTable()...))
	case s.Fold == model.Max:
		s.numbers = numbersOf(g.Max(s.name, s.Number, forTable()...))
	case s.Fold == model.Mean:
		s.numbers = numbersOf(g.Mean(s.name, s.Number, forTable()...))
	case s.Fold == model.First:
		s.rows = g.First(s.name, forTable()...)
	case s.Fold == model.Last:
		s.rows = g.Last(s.name, forTable()...)
	case s.Fold == model.Reduce:
		s.rows = g.Reduce(s.name, s.fold, forTable()...)
	case s.choose(2) == 0:
		s.rows = g.Aggregate(s.name, s.fold, forTable()...)
	default:
		s.rows = g.AggregateRecord(s.name, s.foldRecord, forTable()...)
	}
}

func (s *step) aggregateInWindows(more []any) {
	if s.Windows.OnClose {
		more = append(more, topology.OnWindowClose())
	}
	keepsAll := s.choose(5) == 1
	if s.Editable {
		keepsAll = graph{steps: s.Program}.keepsAllWindows(s.id)
	}
	if s.Editable && (graph{steps: s.Program}).discardsClosed(s.id) {
		more = append(more, topology.DiscardClosed())
	}
	if keepsAll {
		more = append(more, topology.Retention(history))
	}
	opts := storeOptions[topology.WindowOption](s, more...)
	in := s.from(0)
	if len(s.In) > 1 {
		s.windowedRows = in.group.Cogroup(s.fold).Cogroup(s.from(1).group, s.foldSecond).AggregateIn(s.name, s.windows(), opts...)
		return
	}
	var g *topology.WindowedGroup[string, string]
	if in.group != nil {
		g = in.group.Window(s.windows())
	} else {
		g = in.windowedTable().Rewindow(s.windows())
	}
	s.side = g.Late
	switch {
	case s.inPlace:
		s.windowedNumbers = talliesOf(g.AggregateRecord(s.name, s.foldInPlace, opts...))
	case s.Fold == model.Count:
		s.windowedNumbers = windowedNumbersOf(g.Count(s.name, opts...))
	case s.Fold == model.Sum && s.choose(2) == 0:
		s.windowedNumbers = windowedNumbersOf(g.Sum(s.name, s.Number, opts...))
	case s.Fold == model.Sum:
		s.windowedNumbers = windowedNumbersOf(g.Sum(s.name, func(v string) float64 { return float64(s.Number(v)) }, opts...))
	case s.Fold == model.Min:
		s.windowedNumbers = windowedNumbersOf(g.Min(s.name, s.Number, opts...))
	case s.Fold == model.Max:
		s.windowedNumbers = windowedNumbersOf(g.Max(s.name, s.Number, opts...))
	case s.Fold == model.Mean:
		s.windowedNumbers = windowedNumbersOf(g.Mean(s.name, s.Number, opts...))
	case s.Fold == model.First:
		s.windowedRows = g.First(s.name, opts...)
	case s.Fold == model.Last:
		s.windowedRows = g.Last(s.name, opts...)
	case s.Fold == model.Reduce:
		s.windowedRows = g.Reduce(s.name, s.fold, opts...)
	case s.choose(2) == 0:
		s.windowedRows = g.Aggregate(s.name, s.fold, opts...)
	default:
		s.windowedRows = g.AggregateRecord(s.name, s.foldRecord, opts...)
	}
}

func (s *step) mapRow(k, v string) (string, bool) { return s.Value(k, v), s.Accepts(v) }

func (s *step) regrouped(v string) (string, string) {
	if s.Fold == model.Min || s.Fold == model.Max {
		return s.Key(v), model.Text(s.Level(v))
	}
	return s.Key(v), model.Text(s.Number(v))
}

// suppression returns the step's Suppression. Its size limits are too high to reach, because they apply per task and
// the model has no tasks.
func (s *step) suppression() topology.Suppression {
	limit := topology.UntilTimeLimit(ms(s.Span))
	switch s.choose(4) {
	case 1:
		return limit.MaxRecords(1 << 20).MaxBytes(1 << 30)
	case 2:
		return limit.MaxRecords(1 << 20).EmitEarly()
	}
	return limit
}

func (s *step) regroup(g *topology.GroupedTable[string, string]) {
	name, opts := s.name+"-groups", storeOptions[topology.StoreOption](s)
	if s.DropsEmpty {
		g = g.DropEmpty()
	}
	switch {
	case s.Fold == model.Count:
		s.numbers = numbersOf(g.Count(name, opts...))
	case s.Fold == model.Sum && s.choose(2) == 0:
		s.numbers = numbersOf(g.Sum(name, model.Parse, opts...))
	case s.Fold == model.Sum:
		s.numbers = numbersOf(g.Sum(name, func(v string) float64 { return float64(model.Parse(v)) }, opts...))
	case s.Fold == model.Min:
		s.numbers = numbersOf(g.Min(name, model.Parse, opts...))
	case s.Fold == model.Max:
		s.numbers = numbersOf(g.Max(name, model.Parse, opts...))
	case s.choose(2) == 0:
		s.rows = g.Reduce(name, plus, minus, opts...)
	default:
		s.rows = g.Aggregate(name, plus, minus, opts...)
	}
}

func (s *step) onTable() {
	if n := s.from(0).numbers; n != nil && s.Op == model.To {
		n.write(s)
		return
	}
	in := s.from(0).table()
	switch s.Op {
	case model.To:
		write(s, in.To, in.ToSink[struct{}], serde.String, serde.String)
	case model.Updates:
		s.stream = in.Stream()
	case model.FilterTable:
		s.rows = in.Filter(s.accepts, s.options()...)
	case model.MapTable:
		s.rows = in.MapValues(s.value, s.options()...)
	case model.MapRows:
		s.rows = in.MapRows(s.mapRow, s.options()...)
	case model.Suppress:
		s.rows = in.Suppress(s.name, s.suppression(), storeOptions[topology.StoreOption](s)...)
	case model.Regroup:
		s.regroup(in.GroupRows(s.name, func(_, v string) (string, string) { return s.regrouped(v) }, s.repartitionOptions()...))
	default:
		s.rows = s.joinTables(in, s.from(1).table())
	}
}

func (s *step) joinTables(in, other *table) *table {
	switch foreign := s.Op == model.JoinForeign; {
	case s.Optional && s.Left:
		return in.LeftJoinOptionalForeign(s.name, other, s.ForeignKey, s.leftJoin, storeOptions[topology.StoreOption](s)...)
	case s.Optional:
		return in.JoinOptionalForeign(s.name, other, s.ForeignKey, s.join, storeOptions[topology.StoreOption](s)...)
	case foreign && s.Left:
		return in.LeftJoinForeign(s.name, other, s.key, s.leftJoin, storeOptions[topology.StoreOption](s)...)
	case foreign:
		return in.JoinForeign(s.name, other, s.key, s.join, storeOptions[topology.StoreOption](s)...)
	case s.Outer:
		return in.OuterJoin(other, s.outerJoin, s.options()...)
	case s.Left:
		return in.LeftJoin(other, s.leftJoin, s.options()...)
	}
	return in.Join(other, s.join, s.options()...)
}

func (s *step) onWindowedTable() {
	if n := s.from(0).windowedNumbers; n != nil && n.write != nil && s.Op == model.To {
		n.write(s)
		return
	}
	in := s.from(0).windowedTable()
	switch s.Op {
	case model.To:
		to := in.To
		if (graph{s.Program, s.shapes}).mapsWindows(s.id) {
			to = in.Stream().Map(func(k windowedKey, v string) (windowedKey, string) { return k, v }).To
		}
		write(s, to, in.ToSink[struct{}], keysOf(s.shapes[s.id].windows, false), serde.String)
	case model.Updates:
		out := newOutput("named") // unlike Map, a processor can pass on removals
		s.stream = in.Stream().Process(topology.Processor[windowedKey, string]{
			Outputs: []topology.ProcessorOutput{out},
			Process: func(c *topology.ProcessorContext, r *topology.Record[windowedKey, string]) error {
				return forward(c, out, nameOf(r.Key), r.Value)
			},
		}).Output(out)
	case model.FilterTable:
		s.windowedRows = in.Filter(s.accepts, s.options()...)
	case model.MapTable:
		s.windowedRows = in.MapValues(s.value, s.options()...)
	case model.MapRows:
		s.windowedRows = in.MapRows(func(k windowedKey, v string) (string, bool) { return s.mapRow(nameOf(k), v) }, s.options()...)
	case model.Suppress:
		s.windowedRows = in.Suppress(s.name, s.suppression(), storeOptions[topology.StoreOption](s)...)
	case model.Regroup:
		s.regroup(in.GroupRows(s.name, func(_ windowedKey, v string) (string, string) { return s.regrouped(v) }, s.repartitionOptions()...))
	case model.JoinWindows:
		s.windowedRows = s.joinWindows(in, s.from(1).windowedTable())
	case model.DropWindow:
		s.stream = in.DropWindow()
	case model.Top:
		s.stream = in.Top(s.name, s.N, model.Compare, storeOptions[topology.StoreOption](s)...).
			Map(func(w topology.Window, r ranking) (string, string) { return ranked(windowedKey{Window: w}, r) })
	case model.TopBy:
		s.stream = in.TopBy(s.name, s.N, s.key, model.Compare, storeOptions[topology.StoreOption](s)...).Map(ranked)
	}
}

func ranked(k windowedKey, r ranking) (string, string) {
	var entries []string
	for _, e := range r {
		entries = append(entries, e.Key+"="+e.Value)
	}
	return nameOf(k), strings.Join(entries, ",")
}
