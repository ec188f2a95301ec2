package lifecycle_test

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
)

// event is a record of the topic "events" or "rows".
type event struct {
	Topic      string
	Partition  int32
	Key, Value string
	At         int64
}

// describe turns each count into the text "<key> <start of its window> <count>".
func describe(counts *topology.WindowedTable[string, int64]) *text {
	return counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Window.Start, " ", n)
	})
}

// modelProgram is a program of package model that reads "events" and "rows", and writes "out".
type modelProgram struct {
	model.Program
	// repartitioned puts a repartition behind each source.
	repartitioned bool
	sources       map[string]int
}

func newModelProgram(operator string, repartitioned bool) *modelProgram {
	p := &modelProgram{repartitioned: repartitioned, sources: map[string]int{}}
	withKey := model.Step{Op: model.Map, F: func(args ...string) string { return strings.Join(args, " ") }}
	p.add(model.Step{Op: model.To, How: model.How{Topic: "out"}}, p.add(withKey, operators[operator](p)))
	return p
}

func (p *modelProgram) add(s model.Step, in ...int) int {
	s.In = in
	p.Program = append(p.Program, s)
	return len(p.Program) - 1
}

func (p *modelProgram) op(op model.Op, in ...int) int { return p.add(model.Step{Op: op}, in...) }

func (p *modelProgram) from(topic string) int {
	p.sources[topic] = p.add(model.Step{Op: model.From, How: model.How{Topic: topic}})
	s := p.add(model.Step{Op: model.Filter, F: func(args ...string) string { return strings.TrimPrefix(args[0], tick) }}, p.sources[topic])
	if !p.repartitioned {
		return s
	}
	keyOf := func(args ...string) string { key, _, _ := strings.Cut(args[0], "/"); return key }
	return p.op(model.Repartition, p.add(model.Step{Op: model.SelectKey, F: keyOf}, s))
}

func (p *modelProgram) events() int { return p.from("events") }
func (p *modelProgram) rows() int   { return p.from("rows") }

func (p *modelProgram) topology(prefix string) *topology.Topology {
	return generate.Case{Program: p.Program}.Build(prefix)
}

// results returns the values that the model writes for an input.
func (p *modelProgram) results(input []event) (values []string) {
	var events []model.Event
	for _, e := range input {
		if source, found := p.sources[e.Topic]; found {
			events = append(events, model.Event{Source: source, Partition: e.Partition, Key: e.Key, Value: e.Value, Time: e.At})
		}
	}
	for _, r := range model.Run(p.Program, events)[len(p.Program)-1] {
		values = append(values, r.Value)
	}
	return values
}

func (p *modelProgram) count(kind model.WindowKind, size, advance int64, group int) int {
	w := model.Windows{Kind: kind, Size: size, Advance: advance, OnClose: true}
	return p.add(model.Step{Op: model.Aggregate, Fold: model.Count, Windows: w, Grace: 15}, group)
}

func (p *modelProgram) byKey() int { return p.op(model.GroupByKey, p.events()) }

func (p *modelProgram) lookUp(table int) int { return p.op(model.JoinTable, p.events(), table) }

// operators has a program for each kind of state that a rescale has to move.
var operators = map[string]func(p *modelProgram) int{
	"records": (*modelProgram).events,
	"hopping": func(p *modelProgram) int { return p.op(model.Updates, p.count(model.Hopping, 60, 20, p.byKey())) },
	"session": func(p *modelProgram) int { return p.op(model.Updates, p.count(model.Session, 20, 0, p.byKey())) },
	"sliding": func(p *modelProgram) int { return p.op(model.Updates, p.count(model.Sliding, 30, 0, p.byKey())) },
	"sliding without slices": func(p *modelProgram) int {
		w := model.Windows{Kind: model.Sliding, Size: 30, OnClose: true}
		return p.op(model.Updates, p.add(model.Step{Op: model.Aggregate, Fold: model.Total, Windows: w, Grace: 15, How: model.How{Form: 3}}, p.byKey()))
	},
	"combined before the repartition": func(p *modelProgram) int {
		return p.op(model.Updates, p.count(model.Hopping, 100, 40, p.op(model.GroupBy, p.events())))
	},
	"late records": func(p *modelProgram) int {
		counts := p.count(model.Hopping, 10, 10, p.byKey())
		return p.op(model.Side, counts)
	},
	"second window": func(p *modelProgram) int {
		results := p.op(model.GroupBy, p.op(model.DropWindow, p.count(model.Hopping, 50, 50, p.byKey())))
		return p.op(model.Updates, p.count(model.Hopping, 200, 200, results))
	},
	"second window in the same task": func(p *modelProgram) int {
		return p.op(model.Updates, p.count(model.Hopping, 200, 200, p.count(model.Hopping, 50, 50, p.byKey())))
	},
	"top": func(p *modelProgram) int {
		return p.add(model.Step{Op: model.Top, N: 2}, p.count(model.Hopping, 100, 40, p.byKey()))
	},
	"table":           func(p *modelProgram) int { return p.lookUp(p.op(model.ToTable, p.rows())) },
	"versioned table": func(p *modelProgram) int { return p.lookUp(p.op(model.ToVersionedTable, p.rows())) },
	"time-to-live":    func(p *modelProgram) int { return p.lookUp(p.add(model.Step{Op: model.ToTable, TTL: 50}, p.rows())) },
	"updates of an aggregate": func(p *modelProgram) int {
		history := p.add(model.Step{Op: model.Aggregate, Fold: model.Reduce}, p.op(model.GroupByKey, p.rows()))
		return p.lookUp(p.op(model.ToTable, p.op(model.Repartition, p.op(model.Updates, history))))
	},
	"state of a processor": func(p *modelProgram) int {
		return p.lookUp(p.op(model.ToTable, p.op(model.Repartition, p.op(model.Process, p.rows()))))
	},
	"two streams in a processor": func(p *modelProgram) int { return p.op(model.Process, p.rows(), p.events()) },
	"timers":                     func(p *modelProgram) int { return p.add(model.Step{Op: model.Process, Span: 50}, p.events()) },
	"delay":                      func(p *modelProgram) int { return p.add(model.Step{Op: model.Delay, Span: 50}, p.events()) },
	"distinct":                   func(p *modelProgram) int { return p.add(model.Step{Op: model.Distinct, Span: 100}, p.events()) },
	"calls":                      func(p *modelProgram) int { return p.op(model.Process, p.op(model.Async, p.events())) },
	"streams": func(p *modelProgram) int {
		return p.add(model.Step{Op: model.JoinStreams, Left: true, Before: 10, After: 10, Grace: 15}, p.events(), p.rows())
	},
	"waiting": func(p *modelProgram) int {
		return p.add(model.Step{Op: model.JoinTableWithin, Span: 3600_000}, p.events(), p.op(model.ToTable, p.rows()))
	},
}
