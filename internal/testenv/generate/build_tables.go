package generate

import (
	"strings"
	"time"

	"github.com/leatlog/leat/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	table         = topology.Table[string, string]
	windowedTable = topology.WindowedTable[string, string]
	windowedKey   = topology.WindowedKey[string]
	ranking       = []topology.KeyValue[string, string]
)

// table returns the table with strings as values. Each reader of counts converts them itself, which keeps the order of the readers.
func (r *result) table() *table {
	if r.counts != nil {
		return r.counts.MapValues(model.Text)
	}
	return r.rows
}

func (r *result) windowedTable() *windowedTable {
	if r.windowedCounts != nil {
		return r.windowedCounts.MapValues(model.Text)
	}
	return r.windowedRows
}

func nameOf(k windowedKey) string { return model.Name(k.Key, model.Window{Start: k.Start, End: k.End}) }

// decimal writes counts as text.
type decimal struct{}

func (decimal) Name() string                               { return "decimal" }
func (decimal) Append(dst []byte, n int64) ([]byte, error) { return append(dst, model.Text(n)...), nil }
func (decimal) Decode(src []byte) (int64, error)           { return model.Parse(string(src)), nil }

// keysOf returns the serde for the keys of a table with windows.
func keysOf(w model.Windows) topology.Serde[windowedKey] {
	switch w.Kind {
	case model.Hopping, model.Sliding:
		return serde.Windowed(serde.String, ms(w.Size))
	case model.Session:
		return serde.Session(serde.String)
	}
	return serde.Calendar(serde.String)
}

func (s *step) windows() (w topology.Windows) {
	switch of := s.Windows; of.Kind {
	case model.Hopping:
		if w = topology.Hopping(ms(of.Size), ms(of.Advance)); of.Size == of.Advance {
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
	return w.Grace(ms(s.Grace))
}

// fold is the function of an Aggregate, and foldSecond that for the second group of a Cogroup.
func (s *step) fold(a, v string) string {
	if s.must(v); s.Fold == model.Total {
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

func (s *step) aggregate() {
	var opts []any
	kind, cogroup := s.Windows.Kind, len(s.In) > 1
	if s.Fold == model.Total && (kind == model.Session || kind != model.Sliding && (kind != "" || !cogroup) && s.choose(4) < 3) {
		opts = append(opts, topology.Merger(plus))
	}
	if s.How.AnyOrder {
		opts = append(opts, topology.AnyOrder())
	}
	if kind != "" {
		s.aggregateInWindows(opts)
		return
	}
	switch g := s.from(0).group; {
	case cogroup:
		s.rows = g.Cogroup(s.fold).Cogroup(s.from(1).group, s.foldSecond).Aggregate(s.name, storeOptions[topology.TableOption](s, opts...)...)
	case s.Fold == model.Count:
		s.counts = g.Count(s.name, storeOptions[topology.TableOption](s, opts...)...)
	case s.Fold == model.Reduce:
		s.rows = g.Reduce(s.name, s.fold, storeOptions[topology.AggregateOption](s, opts...)...)
	case s.choose(2) == 0:
		s.rows = g.Aggregate(s.name, s.fold, storeOptions[topology.AggregateOption](s, opts...)...)
	default:
		s.rows = g.AggregateRecord(s.name, s.foldRecord, storeOptions[topology.AggregateOption](s, opts...)...)
	}
}

func (s *step) aggregateInWindows(more []any) {
	if s.Windows.OnClose {
		more = append(more, topology.OnWindowClose())
	}
	if s.choose(5) == 1 {
		more = append(more, topology.Retention(history))
	}
	opts, in := storeOptions[topology.WindowOption](s, more...), s.from(0)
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
	switch s.side = g.Late; {
	case s.Fold == model.Count:
		s.windowedCounts = g.Count(s.name, opts...)
	case s.Fold == model.Reduce:
		s.windowedRows = g.Reduce(s.name, s.fold, opts...)
	case s.choose(2) == 0:
		s.windowedRows = g.Aggregate(s.name, s.fold, opts...)
	default:
		s.windowedRows = g.AggregateRecord(s.name, s.foldRecord, opts...)
	}
}

func (s *step) mapRow(k, v string) (string, bool) { return s.Value(k, v), s.Accepts(v) }

func (s *step) regrouped(v string) (string, string) { return s.Key(v), model.Text(s.Number(v)) }

// suppression has limits that are never reached, because they count for each task.
func (s *step) suppression() topology.Suppression {
	limit := topology.UntilTimeLimit(ms(s.Span))
	if s.choose(3) == 1 {
		return limit.MaxRecords(1 << 20).MaxBytes(1 << 30)
	}
	return limit
}

func (s *step) regroup(g *topology.GroupedTable[string, string]) {
	name, opts := s.name+"-groups", storeOptions[topology.StoreOption](s)
	switch {
	case s.Fold == model.Count:
		s.counts = g.Count(name, opts...)
	case s.choose(2) == 0:
		s.rows = g.Reduce(name, plus, minus, opts...)
	default:
		s.rows = g.Aggregate(name, plus, minus, opts...)
	}
}

func (s *step) onTable() {
	if counts := s.from(0).counts; counts != nil && s.Op == model.To {
		counts.To(topology.NewTopic[string, int64](s.topic().Name, serde.String, decimal{}))
		return
	}
	switch in := s.from(0).table(); s.Op {
	case model.To:
		in.To(s.topic())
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
		s.regroup(in.GroupBy(s.name, func(_, v string) (string, string) { return s.regrouped(v) }, s.repartitionOptions()...))
	default:
		s.rows = s.joinTables(in, s.from(1).table())
	}
}

func (s *step) joinTables(in, other *table) *table {
	switch foreign := s.Op == model.JoinForeign; {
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
	keys := keysOf(s.shapes[s.In[0]].windows)
	if counts := s.from(0).windowedCounts; counts != nil && s.Op == model.To {
		counts.To(topology.NewTopic[windowedKey, int64](s.topic().Name, keys, decimal{}))
		return
	}
	switch in := s.from(0).windowedTable(); s.Op {
	case model.To:
		in.To(topology.NewTopic(s.topic().Name, keys, serde.String))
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
		s.regroup(in.GroupBy(s.name, func(_ windowedKey, v string) (string, string) { return s.regrouped(v) }, s.repartitionOptions()...))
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
