package streamtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// CheckSchedules reruns the topology n times on the records sent so far, and fails the test if the results differ
// between runs.
//
//	in.Send(...)
//	d.CheckSchedules(100)
//
// A Driver normally processes each record immediately. In production, tasks lag, processes crash, caches fill up and
// commits happen at arbitrary points. Each run simulates a different mix of these, with either a backlog or live
// producers, until all partitions are idle. Leat's results don't depend on the mix, so a difference points to one of
// your functions. It may read the clock, modify a shared variable, or be an order-dependent topology.Merger.
//
// Streams are compared regardless of record order, and tables by their final rows. Some options explicitly allow
// timing to affect the results. If the topology uses any, the failure message lists them.
//
// The runs are deterministic, and take a few milliseconds each for a small test. They don't affect the Driver's
// state, but they do call your functions again.
func (d *Driver) CheckSchedules(n int) {
	d.t.Helper()
	if n < 1 || len(d.sent) == 0 {
		d.t.Fatal("streamtest: CheckSchedules has nothing to compare: send records first, and ask for at least one run")
		return
	}
	d.must(d.compareSchedules(n))
}

func (d *Driver) compareSchedules(n int) error {
	input := schedule.Input{Partitions: map[string]int32{}, Records: d.sent}
	for topic, partitions := range d.cluster.Log {
		input.Partitions[topic] = int32(len(partitions))
	}
	options := schedule.Options{Calm: true, Start: d.began, Stores: true, EventTime: eventTimes(d.plan)}
	calm, err := schedule.Run(d.plan, input, 0, options)
	if err != nil {
		return err
	}
	want := resultsOf(d.plan, calm)
	for seed := range uint64(n) {
		options.Calm = false
		options.Pace = []schedule.Pace{schedule.Backlog, schedule.Live}[seed%2]
		other, err := schedule.Run(d.plan, input, seed, options)
		if err != nil {
			return err
		}
		if options.Pace == schedule.Live && other.OutOfOrder+other.Closed > 0 {
			continue // Leat reported an out-of-order record, so the results may differ
		}
		got := resultsOf(d.plan, other)
		for _, place := range slices.Sorted(maps.Keys(merged(want, got))) {
			if first, second := difference(want[place], got[place]); first != second {
				return fmt.Errorf("the results depend on the schedule\n%s\n\thas %s in one run (%s)\n\tbut %s in another (%s)\n%s",
					place, first, calm.Schedule, second, other.Schedule, advice(d.plan))
			}
		}
	}
	return nil
}

func advice(p *plan.Physical) string {
	text := "look for a function that depends on the clock, on a shared variable, or on something that its serde does not keep"
	if len(p.Exceptions) > 0 {
		text += "\nresults can also differ by\n\t" + strings.Join(p.Exceptions, "\n\t")
	}
	return text
}

// eventTimes returns a function that extracts a record's event time the way p's sources do.
func eventTimes(p *plan.Physical) func(string, *plan.Record) int64 {
	codecs := map[string]*plan.Codec{}
	for _, s := range p.Sources() {
		if s.NewCodec != nil {
			codecs[s.Name] = s.NewCodec(p.Registry)
		}
	}
	return func(topic string, r *plan.Record) int64 {
		if codec := codecs[topic]; codec != nil {
			if time, moves, err := codec.Time(r); moves && err == nil {
				return time
			}
		}
		return plan.NoTime
	}
}

// result is a record or a row. Results are compared by their bytes, because text can hide a difference.
type result struct {
	time        int64
	bytes, text string
}

func (r result) compare(other result) int {
	return cmp.Or(cmp.Compare(r.time, other.time), strings.Compare(r.bytes, other.bytes))
}

// results maps a location, such as an output and a key, to its sorted results.
type results map[string][]result

func merged(a, b results) results {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return both
}

// resultsOf returns the results of a run in topics, sinks and stores.
func resultsOf(p *plan.Physical, run *schedule.Outcome) results {
	all := results{}
	sinks := map[string]plan.Sink{}
	for _, sub := range p.SubTopologies {
		for _, s := range sub.Sinks {
			if topic := s.FullName(appID); s.NewCodec != nil && !sinks[topic].SkipsUpdates {
				sinks[topic] = s
			}
		}
		for store, format := range sub.RowFormats {
			for key, value := range run.Stores[store] {
				if format != nil && format.Value != nil {
					all[fmt.Sprintf("store %q, key %s", store, format.Key([]byte(key)))] = []result{{0, string(value), format.Value(value)}}
				}
			}
		}
	}
	for topic, sink := range sinks {
		all.add(sink, sink.NewCodec(p.Registry), slices.Concat(run.Topics[topic]...))
	}
	for _, list := range all {
		slices.SortFunc(list, result.compare)
	}
	return all
}

// add adds the records of a topic.
func (all results) add(sink plan.Sink, codec *plan.Codec, records []plan.Record) {
	for _, r := range records {
		key, value, err := codec.Decode(&r)
		if err != nil {
			key, value = r.Key, r.Value
		}
		place := fmt.Sprintf("output %q, key %s", sink.Name, plan.Text(key))
		row := result{0, "=" + string(r.Value), plan.Text(value)}
		if r.Value == nil {
			row = result{text: "null"}
		}
		switch {
		case !sink.SkipsUpdates:
			row.time = r.Timestamp
			row.text = row.text + " at " + plan.TimeText(r.Timestamp)
			all[place] = append(all[place], row)
		case r.Value == nil:
			delete(all, place)
		default:
			all[place] = []result{row}
		}
	}
}

// difference describes the first mismatch between a and b. It returns two empty strings if they are equal.
func difference(a, b []result) (first, second string) {
	text := func(list []result) string {
		if len(list) == 0 {
			return "no such result"
		}
		return list[0].text
	}
	for len(a) > 0 && len(b) > 0 && a[0].compare(b[0]) == 0 {
		a, b = a[1:], b[1:]
	}
	first, second = text(a), text(b)
	switch {
	case len(a)+len(b) == 0:
		return "", ""
	case first == second:
		return fmt.Sprintf("the bytes %q", a[0].bytes), fmt.Sprintf("the bytes %q", b[0].bytes)
	}
	return first, second
}
