package progress

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Routes says how records travel between the topics of one app.
type Routes struct {
	App string
	// Inputs and Outputs are the topics through which the app can be connected to other apps.
	Inputs, Outputs []string

	// senders maps each topic that the app writes to the topics whose records reach it directly. needs also has the topics
	// of the tables that those records look up.
	senders, needs map[string][]string
	// delayed marks the topics whose records can be held back on their way from the senders, where no offset shows them.
	delayed map[string]bool
}

// RoutesOf returns the routes of a program.
func RoutesOf(d *manifest.Description) Routes {
	r := Routes{App: d.App, Inputs: d.InputTopics(), senders: map[string][]string{}, needs: map[string][]string{}, delayed: map[string]bool{}}
	hasTopic := func(o *manifest.Operator) bool { return d.TopicOf(*o) != "" }
	topicsBefore := func(first []string, next func(*manifest.Operator) []string) (topics []string) {
		for _, o := range d.WalkUntil(first, next, hasTopic) {
			if hasTopic(o) {
				topics = append(topics, d.TopicOf(*o))
			}
		}
		return topics
	}
	add := func(topic string, writer *manifest.Operator) {
		senders := slices.Concat(d.WritersOf(writer)...)
		r.senders[topic] = sortedSet(r.senders[topic], topicsBefore(senders, (*manifest.Operator).Senders))
		r.needs[topic] = sortedSet(r.needs[topic], topicsBefore(d.Dependencies(writer), d.Dependencies))
		r.delayed[topic] = r.delayed[topic] || slices.ContainsFunc(d.SendersUntil(senders, hasTopic), func(o *manifest.Operator) bool { return mayDelay(d, o) })
	}
	for i := range d.Operators {
		switch o := &d.Operators[i]; {
		case o.Role == prop.Repartition:
			add(d.TopicOf(*o), o)
		case o.WritesTopic():
			add(o.Topic, o)
			r.Outputs = append(r.Outputs, o.Topic)
		}
	}
	for _, s := range d.Stores { // other apps can read the topic of a permanent store, such as an entity's events
		if o := d.Operator(s.Operator); o != nil && s.Permanent && s.Changelog != "" {
			add(s.Changelog, o)
			r.Outputs = append(r.Outputs, s.Changelog)
		}
	}
	r.Outputs = sortedSet(r.Outputs)
	return r
}

// mayDelay reports whether an operator can emit a record with an earlier time although the app has committed all of its input.
func mayDelay(d *manifest.Description, o *manifest.Operator) bool {
	if o.Role == prop.Source {
		input := d.Input(o.Topic)
		return input == nil || input.Feed != "" || input.DisorderMS > 0
	}
	holds := o.Holds != prop.HoldsNothing && o.Holds != prop.HoldsCalls
	return holds || o.Time != prop.Timeless || o.Clock != prop.NoClock
}

func sortedSet(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// stages groups the topics whose records reach an output, so that each topic comes after those that feed it. A cycle within the app
// is followed for one lap.
func (r Routes) stages(output string) (stages [][]string) {
	const visiting = -1
	stageOf := map[string]int{}
	var visit func(topic string) int
	visit = func(topic string) int {
		if stage, seen := stageOf[topic]; seen {
			return stage
		}
		stageOf[topic] = visiting
		stage := 0
		for _, sender := range r.senders[topic] {
			stage = max(stage, visit(sender)+1)
		}
		stageOf[topic] = stage
		if stage == len(stages) {
			stages = append(stages, nil)
		}
		stages[stage] = append(stages[stage], topic)
		return stage
	}
	for _, sender := range r.senders[output] {
		visit(sender)
	}
	return stages
}

// UpstreamApp is another app whose records reach a reader, directly or through further apps.
type UpstreamApp struct {
	ID string
	// Stages has an entry for each output that leads to the reader. It lists the app's topics that feed that output.
	Stages map[string][][]string
	// Inputs lists the topics in Stages that other programs write.
	Inputs []string
	// Topics lists the topics that the app's snapshots need: those in Stages, and those of the tables that their records look up.
	Topics []string
	// Delayed marks the outputs whose records the app can hold back, for example in a window.
	Delayed map[string]bool
}

// FindUpstream returns the apps that feed some of a reader's input topics. An app comes after the apps that feed it. That includes
// the writers of the tables that it looks up, because it may be waiting for them.
//
// It doesn't follow a topic whose reader also feeds its writer, however indirectly, because the two would wait for each other. That
// goes by apps rather than by records: inputs that share a task can hold each other up even if no record ever loops.
func FindUpstream(reader Routes, topics []string, others []Routes) (found []UpstreamApp) {
	all := append([]Routes{reader}, others...)
	readers, writers := map[string][]int{}, map[string][]int{}
	for i, r := range all {
		for _, topic := range r.Inputs {
			readers[topic] = append(readers[topic], i)
		}
		for _, topic := range r.Outputs {
			writers[topic] = append(writers[topic], i)
		}
	}
	fedBy := func(app int) (fed []int) {
		for _, topic := range all[app].Outputs {
			fed = append(fed, readers[topic]...)
		}
		return fed
	}

	stages := map[int]map[string][][]string{}
	downstream := map[int][]int{} // each app that was reached, and the apps that it feeds
	var follow func(app int, inputs []string)
	follow = func(app int, inputs []string) {
		if downstream[app] == nil {
			downstream[app] = walk.From([]int{app}, fedBy)
		}
		for _, topic := range inputs {
			for _, writer := range writers[topic] {
				if _, followed := stages[writer][topic]; followed || slices.Contains(downstream[app], writer) {
					continue
				}
				if stages[writer] == nil {
					stages[writer] = map[string][][]string{}
				}
				stages[writer][topic] = all[writer].stages(topic)
				follow(writer, all[writer].inputsAmong(all[writer].asUpstream(stages[writer]).Topics))
			}
		}
	}
	follow(0, topics)

	// An app feeds everything that its readers feed, and those readers too. So the longer list marks the app that is further upstream.
	apps := slices.Sorted(maps.Keys(stages))
	slices.SortStableFunc(apps, func(a, b int) int { return len(downstream[b]) - len(downstream[a]) })
	for _, app := range apps {
		found = append(found, all[app].asUpstream(stages[app]))
	}
	return found
}

func (r Routes) inputsAmong(topics []string) []string {
	return slices.DeleteFunc(sortedSet(topics), func(topic string) bool { return !slices.Contains(r.Inputs, topic) })
}

func (r Routes) asUpstream(stages map[string][][]string) UpstreamApp {
	var senders, needed []string
	delayed := map[string]bool{}
	for output, ofOutput := range stages {
		senders = append(senders, slices.Concat(ofOutput...)...)
		needed = append(needed, r.needs[output]...)
		delayed[output] = r.delayed[output] || slices.ContainsFunc(slices.Concat(ofOutput...), func(topic string) bool { return r.delayed[topic] })
	}
	needed = walk.From(needed, func(topic string) []string { return r.needs[topic] })
	return UpstreamApp{ID: r.App, Stages: stages, Inputs: r.inputsAmong(senders), Topics: sortedSet(senders, needed), Delayed: delayed}
}

// ForeignInputs returns the inputs that another app may write, except for those that the program has told Leat never to wait for.
func ForeignInputs(p *plan.Physical) (topics []string) {
	for _, s := range p.Sources() {
		if !s.Internal && !s.Redrive && !s.Feedback && p.FeedOf(s.Name) == nil {
			topics = append(topics, s.Name)
		}
	}
	return sortedSet(topics)
}

// AwaitedInputs returns the [ForeignInputs] for which ordered operators, watermarks or deadlines on the clock wait.
func AwaitedInputs(p *plan.Physical, app string) []string {
	var awaited []string
	for _, sub := range p.SubTopologies {
		if sub.NeedsProgress() {
			awaited = append(awaited, NewTracker(p, app, sub.ID, Limits{}).awaitedTopics()...)
		}
	}
	return slices.DeleteFunc(ForeignInputs(p), func(topic string) bool { return !slices.Contains(awaited, topic) })
}
