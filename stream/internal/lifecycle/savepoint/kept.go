package savepoint

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// kept is the part of an app that a restore on the same cluster does not rewind. Its keys are the names of topics, and the results of
// operatorKey and storeKey.
type kept map[string]bool

// operatorKey identifies an operator within one manifest. Unnamed operators are numbered, so the same name can mean
// different operators in two plans.
func operatorKey(m *manifest.Manifest, name string) string {
	return fmt.Sprintf("operator %p %s", m, name)
}
func storeKey(name string) string { return "store " + name }

// findKept returns the parts that must not be rewound. That is everything connected, in any of the plans, to:
//
//   - a permanent store,
//   - an operator that writes to a permanent store's input, or
//   - calls that are triggered by a permanent store's topic.
//
// Merely reading a permanent store's topic doesn't count, so projections are rewound.
func findKept(plans ...*manifest.Manifest) kept {
	links := map[string][]string{}
	link := func(a, b string) {
		links[a] = append(links[a], b)
		links[b] = append(links[b], a)
	}
	var facts, commands, events, calls []string
	for _, m := range plans {
		for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
			if s.Permanent {
				facts = append(facts, storeKey(s.Name))
				commands = append(commands, s.Sources...)
				events = append(events, s.Changelog)
			} else if s.Changelog != "" {
				link(storeKey(s.Name), s.Changelog)
			}
		}
		for _, s := range m.Stores {
			link(storeKey(s.Name), operatorKey(m, s.Operator))
			for _, source := range s.Sources {
				link(storeKey(s.Name), source)
			}
			if s.Holds == prop.HoldsCalls {
				calls = append(calls, storeKey(s.Name))
			}
		}
	}
	for _, m := range plans {
		for _, o := range m.Operators {
			for _, from := range o.Inputs {
				link(operatorKey(m, o.Name), operatorKey(m, from))
			}
			if o.Role == prop.Sink && slices.Contains(commands, o.Topic) { // check the operators, because m.Topics lists only one writer per topic
				link(operatorKey(m, o.Name), o.Topic)
			}
		}
		for _, t := range m.Repartitions {
			link(operatorKey(m, t.Operator), t.Topic)
			link(t.Topic, plan.RedriveTopic(m.App, t.Topic))
		}
		for _, t := range m.Topics {
			if t.Role == manifest.Source || slices.Contains(commands, t.Topic) {
				link(operatorKey(m, t.Operator), t.Topic)
				link(t.Topic, plan.RedriveTopic(m.App, t.Topic))
			}
		}
	}
	reach := func(from ...string) kept {
		reached := kept{}
		for _, part := range walk.From(from, func(part string) []string { return links[part] }) {
			reached[part] = true
		}
		return reached
	}
	readers := reach(events...)
	return reach(slices.Concat(facts, commands, slices.DeleteFunc(calls, func(store string) bool { return !readers[store] }))...)
}

// merge combines two manifests. It takes the kept parts from present, and everything else from saved.
func (k kept) merge(saved, present *manifest.Manifest) *manifest.Manifest {
	m := saved.Clone()
	if len(k) > 0 {
		m.Generation = max(m.Generation, present.Generation)
	}
	m.KeepStores(&present.Ledger, func(store string) bool { return k[storeKey(store)] })
	for _, now := range slices.Concat(present.Stores, present.RetiredStores) {
		if !k[storeKey(now.Name)] {
			continue
		}
		found := false
		for _, list := range [][]manifest.Store{m.Stores, m.RetiredStores} {
			if i := slices.IndexFunc(list, func(s manifest.Store) bool { return s.Name == now.Name }); i >= 0 {
				now.Operator = list[i].Operator
				list[i] = now
				found = true
			}
		}
		if !found {
			m.RetiredStores = append(m.RetiredStores, now)
		}
	}
	for i, now := range slices.Concat(present.Topics, present.Repartitions, present.RetiredRepartitions) {
		if !k[now.Topic] {
			continue
		}
		found := i < len(present.Topics)
		for _, list := range [][]manifest.Topic{m.Topics, m.Repartitions, m.RetiredRepartitions} {
			if i := slices.IndexFunc(list, func(t manifest.Topic) bool { return t.Topic == now.Topic && t.Role == now.Role }); i >= 0 {
				now.Operator = list[i].Operator
				list[i] = now
				found = true
			}
		}
		if !found {
			m.RetiredRepartitions = append(m.RetiredRepartitions, now)
		}
	}
	return m
}

// outputs lists the topics and sinks that a plan's rewound parts write to, in the format of [manifest.Description.Outputs].
func (k kept) outputs(m *manifest.Manifest) (outputs []string) {
	for i, t := range slices.Concat(m.Topics, m.Repartitions) {
		switch {
		case t.Role != manifest.Sink || k[operatorKey(m, t.Operator)]:
		case i < len(m.Topics):
			outputs = append(outputs, "topic "+t.Topic)
		default:
			outputs = append(outputs, "sink "+t.Operator)
		}
	}
	return outputs
}
