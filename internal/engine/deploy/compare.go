package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Class says what a difference between two plans means for the state and topics of the old plan.
type Class string

// The classes in the order of severity.
const (
	// Safe: the app continues as before.
	Safe Class = "safe"
	// New: something starts empty.
	New Class = "new"
	// Rebuilt: a store is recomputed from the input, or an output receives its rows again.
	Rebuilt Class = "rebuild"
	// Orphaned: the app does not use a topic any more. The topic stays until it is deleted.
	Orphaned Class = "orphaned"
	// Incompatible: the app would misread or lose state, records or results.
	Incompatible Class = "incompatible"
)

// Difference is a difference between the plan that an app ran last and the one that it is to run.
type Difference struct {
	Class Class `json:"class"`
	// Operator is the name of the operator in the new plan, or in the old one if it was removed.
	Operator string `json:"operator"`
	// What describes the difference.
	What string `json:"what"`
	// Do says what the user can do, or is "".
	Do string `json:"do,omitempty"`
	// Topics are the internal topics that it concerns.
	Topics []string `json:"topics,omitempty"`
	// Dropped is set for a removed store that the program declares as dropped. Its waiting records may be abandoned.
	Dropped bool `json:"dropped,omitempty"`

	// forgetsWaiting is set if the new plan keeps a store or topic, but cannot continue with all that waits in it.
	forgetsWaiting bool
	// instead says how the new plan could continue with it, or is "".
	instead string
	// noDrain replaces the advice to drain the app if the former program has the same difference.
	noDrain string
	// movesWaiting is set if the way out keeps what waits, although the difference is incompatible.
	movesWaiting bool
	// final is set if no option can accept the difference.
	final bool
	// fields has the fields that the program adds to a type or lacks, unless it would misread the type in another way.
	fields []fieldChange
	// missesPast is set if a new store is refused only because it would miss records that the app has processed.
	missesPast bool
	// retired is set for a store or an output that is back.
	retired *Retirement
	// leftovers is the result of Leftovers.
	leftovers []Place
	// input is set for a topic that is now read, and fills has the new stores that need all of its records.
	input string
	fills []string
}

// String returns the difference on one line.
func (d Difference) String() string {
	line := fmt.Sprintf("%s: operator %q: %s", d.Class, d.Operator, d.What)
	if d.Do != "" {
		line += ": " + d.Do
	}
	return line
}

// Compare returns the differences between the plan that an app ran last and the one that it is to run.
// Stores come first, then repartition topics, other topics and operators, each by name. Numbers of
// partitions are compared only if both manifests have them.
func Compare(old, new *Manifest) []Difference {
	c := &comparison{old: old, new: new}
	return c.differences()
}

func (c *comparison) differences() []Difference {
	c.findBackfills()
	c.stores()
	c.renamedStores()
	c.entities()
	c.mixedStores()
	c.staleOutputs()
	c.rewrittenOutputs()
	c.partitioners()
	c.repartitions()
	c.shorterGraces()
	c.movedOperators()
	c.newCopies()
	c.topics()
	c.operators()
	c.rollupRules()
	return c.found
}

// ClassOf returns the most severe class of the differences, or Safe if there are none.
func ClassOf(differences []Difference) Class {
	order := []Class{Safe, New, Rebuilt, Orphaned, Incompatible}
	worst := 0
	for _, d := range differences {
		worst = max(worst, slices.Index(order, d.Class))
	}
	return order[worst]
}

// IsFinal reports whether no option can accept one of the differences: state would be in the wrong partitions, or would not fit other state.
func IsFinal(differences []Difference) bool {
	return slices.ContainsFunc(differences, func(d Difference) bool { return d.final || d.movesWaiting })
}

// AsFinal returns the difference as one that no option can accept.
func (d Difference) AsFinal() Difference {
	d.final = true
	return d
}

type comparison struct {
	old, new  *Manifest
	found     []Difference
	told      []string        // operators whose differences are complete
	backfills []plan.Backfill // of the new plan
	// history is nil if no store can be rebuilt. obstacles says, by store, why a rebuild isn't possible.
	history   *History
	obstacles map[string]string
}

// add adds a difference. topic is the internal topic that it concerns, or "".
func (c *comparison) add(class Class, operator, topic, what, do string) {
	d := Difference{Class: class, Operator: operator, What: what, Do: do}
	if topic != "" {
		d.Topics = []string{topic}
	}
	c.found = append(c.found, d)
}

// changed adds a difference if two values are not equal.
func (c *comparison) changed(class Class, operator, topic, what string, was, now any, do string) {
	if was != now {
		c.add(class, operator, topic, fmt.Sprintf("%s changed from %v to %v", what, was, now), do)
	}
}

func (c *comparison) stores() {
	for i := range c.new.Stores {
		now := &c.new.Stores[i]
		c.told = append(c.told, now.Operator)
		if now.Layout == plan.IndexFormat && !c.old.hasOtherStore(now) {
			continue // it follows the first store of its operator
		}
		if c.new.isRebuilt(now.Name, c.old) {
			c.rebuilt(now)
			continue
		}
		c.notRebuilt(now)
		c.replacedChangelog(now)
		if c.statesTable(now) {
			continue
		}
		if was := find(c.old.Stores, now.Name); was != nil {
			c.told = append(c.told, was.Operator)
			c.store(was, now)
			continue
		}
		was := find(c.old.RetiredStores, now.Name)
		if was == nil && now.Permanent {
			c.add(New, now.Operator, "", fmt.Sprintf("store %q is new: it begins with what topic %s has", now.Name, now.Changelog), "")
			continue
		}
		if was == nil {
			c.added(now)
			continue
		}
		before := len(c.found)
		c.store(was, now)
		if !now.Permanent && ClassOf(c.found[before:]) != Incompatible {
			c.found = c.found[:before]
			c.returned(was, now)
		}
	}
	for _, was := range c.old.Stores {
		if find(c.new.Stores, was.Name) != nil {
			continue
		}
		c.told = append(c.told, was.Operator)
		c.removed(&was)
	}
}

// hasOtherStore reports whether a store with another layout has had the name of a store.
func (m *Manifest) hasOtherStore(s *ManifestStore) bool {
	was := cmp.Or(find(m.Stores, s.Name), find(m.RetiredStores, s.Name))
	return was != nil && was.Layout != s.Layout
}

// store compares a store with its former state.
func (c *comparison) store(was, now *ManifestStore) {
	reset := c.startOverAdvice(was, now)
	changed := func(class Class, what string, a, b any, do string) {
		topic := ""
		if class == Incompatible {
			topic = was.Changelog
		}
		c.changed(class, now.Operator, topic, fmt.Sprintf("store %q: %s", now.Name, what), a, b, do)
	}
	changed(Safe, "the operator's name", was.Operator, now.Operator, "")
	switch {
	case was.Layout == now.Layout && was.Fold != now.Fold: // see meaning
	case was.Layout == now.Layout:
		changed(Safe, "the kind of its operator", was.KindLabel, now.KindLabel, "")
	case was.Windows != nil && now.Windows != nil && was.Windows.Sliced != now.Windows.Sliced:
		rows := map[bool]string{false: "whole windows", true: "slices of time"}
		changed(Incompatible, "the content of its rows", rows[was.Windows.Sliced], rows[now.Windows.Sliced],
			"hopping and sliding windows are stored as slices if they have OnWindowClose and a Merger or a ready aggregate: undo the change, "+reset)
	default:
		c.add(Incompatible, now.Operator, was.Changelog,
			fmt.Sprintf("store %q: the kind of its operator changed from %s to %s", now.Name, was.KindLabel, now.KindLabel), reset)
	}
	c.meaning(was, now, reset)
	changed(Incompatible, "its kind", was.Kind, now.Kind, reset)
	typeComparison{comparison: c, operator: now.Operator, topic: was.Changelog, name: fmt.Sprintf("store %q", now.Name), startOver: reset}.
		compare(was.contents(), now.contents())
	switch {
	case was.Kind != now.Kind:
	case now.Kind == "versioned":
		do := ""
		if was.RetentionMS < now.RetentionMS {
			do = "versions before the old history are already deleted, and later ones are kept longer"
		}
		changed(Safe, "the history", duration(was.RetentionMS), duration(now.RetentionMS), do)
	default:
		storeWindows(was, now, reset, changed)
	}
	if was.Windows != nil && now.Windows != nil && was.Windows.OnClose && !now.Windows.OnClose && !was.Windows.Sliced {
		c.add(Safe, now.Operator, was.Changelog, fmt.Sprintf("store %q: it no longer emits windows when they close", now.Name),
			"an open window that gets no further record would never be emitted, so the app starts only if no window is open")
		c.found[len(c.found)-1].forgetsWaiting = true
	}
	changed(Safe, "the time-to-live", was.TTL, now.TTL, "this also applies to the rows that it has")
	changed(Incompatible, "its changelog", cmp.Or(was.Changelog, "none"), cmp.Or(now.Changelog, "none"), reset)
	if was.Partitions != 0 && now.Partitions != 0 && was.Partitions != now.Partitions {
		changed(Incompatible, "the number of its partitions", was.Partitions, now.Partitions, c.grownInput(was, now))
		c.found[len(c.found)-1].movesWaiting = true
	}
}

// storeWindows compares the windows of a store that has the same kind as before.
func storeWindows(was, now *ManifestStore, reset string, changed func(class Class, what string, a, b any, do string)) {
	a, b := was.Windows, now.Windows
	if a == nil || b == nil {
		changed(Incompatible, "its windows", a.String(), b.String(), reset)
		return
	}
	onClose := a.OnClose && b.OnClose
	if a.Kind == plan.JoinWindows && b.Kind == plan.JoinWindows && !onClose {
		changed(Safe, "its windows", a.String(), b.String(), "")
	} else {
		changed(Incompatible, "its windows", a.String(), b.String(), reset)
	}
	if !a.OnClose { // see comparison.store for the other direction
		changed(Safe, "emission on close", a.OnClose, b.OnClose, "")
	}
	changed(Safe, "the idle time", duration(a.IdleMS), duration(b.IdleMS), "")
	changed(Safe, "the grace", duration(a.GraceMS), duration(b.GraceMS), "it applies to the windows that are still open")
	if a.Sliced == b.Sliced { // slices are kept longer than windows
		changed(Safe, "the retention", duration(was.RetentionMS), duration(now.RetentionMS), "")
	}
}

// partitioners finds stores whose rows are in the partitions that producers with another partitioner chose.
// With the new plan, the keys are in the partitions that Kafka's partitioner chooses.
func (c *comparison) partitioners() {
	for _, input := range c.new.Topics {
		was := c.old.topic(input)
		if input.Role != "source" || input.Partitioner == plan.KafkaHash || was == nil || was.Partitioner != plan.KafkaHash {
			continue
		}
		for _, store := range c.old.Stores {
			if now := find(c.new.Stores, store.Name); now != nil && c.old.readsDirectly(store.Operator, was.Topic, map[string]bool{}) {
				c.add(Incompatible, store.Operator, store.Changelog,
					fmt.Sprintf("store %q has its rows in the partitions that the producers of topic %s chose, and PartitionedBy moves the keys to others", store.Name, input.Topic),
					fmt.Sprintf("start the app over with `leat app reset %s`, or give the store %s", c.new.App, c.anotherName(&store, now)))
			}
		}
	}
}

// readsDirectly reports whether records of a topic reach an operator without a repartition.
func (m *Manifest) readsDirectly(operator, topic string, seen map[string]bool) bool {
	o := find(m.Operators, operator)
	if o == nil || seen[operator] || o.Role == prop.Repartition {
		return false
	}
	seen[operator] = true
	return (o.Role == prop.Source && o.Topic == topic) ||
		slices.ContainsFunc(o.Inputs, func(input string) bool { return m.readsDirectly(input, topic, seen) })
}

func (c *comparison) repartitions() {
	for _, now := range c.new.Repartitions {
		c.told = append(c.told, now.Operator)
		was := cmp.Or(find(c.old.Repartitions, now.Topic), find(c.old.RetiredRepartitions, now.Topic))
		if was == nil {
			c.add(New, now.Operator, now.Topic, now.internalName()+" is new", "")
			continue
		}
		c.told = append(c.told, was.Operator)
		name := now.internalName()
		c.changed(Safe, now.Operator, now.Topic, name+": the operator's name", was.Operator, now.Operator, "")
		startOver := fmt.Sprintf("stop the app and delete topic %s with the records in it", now.Topic)
		typeComparison{comparison: c, operator: now.Operator, topic: now.Topic, name: name, startOver: startOver, drains: true}.
			compare(was.contents(&now), contents{now.Key, now.Value, now.Types})
		switch {
		case was.Partitions == 0 || now.Partitions == 0 || was.Partitions == now.Partitions:
		case now.Role == "sink": // no state lies behind it, but a later record of a key can be in another partition than one that waits
			c.partitions(Safe, name, now.Topic, was, &now, "")
			d := &c.found[len(c.found)-1]
			d.forgetsWaiting = true
			d.noDrain = "later records of their keys could reach the target first: stop all processes. " +
				"If records wait then, accept that order with --accept-incompatible-plan (Config.AcceptIncompatiblePlan), " +
				fmt.Sprintf("or start the app over with `leat app reset %s`", c.new.App)
		default:
			c.partitions(Incompatible, name, now.Topic, was, &now, c.resizedRepartition(now.Topic, was.Partitions, now.Partitions))
			c.found[len(c.found)-1].movesWaiting = true
		}
		if was.Partials != now.Partials && (was.Combined || now.Combined) {
			c.add(Safe, now.Operator, now.Topic,
				fmt.Sprintf("%s: the aggregation that merges its partial aggregates changed from %s to %s", name, cmp.Or(was.Partials, "none"), cmp.Or(now.Partials, "none")),
				"the two programs cannot read each other's records, so the app starts only if it was stopped and the topic has no unread ones")
			c.found[len(c.found)-1].forgetsWaiting = true
		}
	}
	for _, was := range c.old.Repartitions {
		if find(c.new.Repartitions, was.Topic) == nil {
			c.told = append(c.told, was.Operator)
			rename := "give it its former name with Formerly"
			if was.Role == "sink" {
				rename = "give it its former name"
			}
			c.add(Orphaned, was.Operator, was.Topic,
				was.internalName()+" is not used any more",
				"if the operator was renamed, "+rename+"; otherwise "+c.pruneAdvice(was.Topic))
		}
	}
}

// internalName names an internal topic with its kind.
func (t ManifestTopic) internalName() string {
	return cmp.Or(t.Role, "repartition") + " topic " + t.Topic
}

// partitions compares the number of partitions of a topic.
func (c *comparison) partitions(class Class, name, internal string, was, now *ManifestTopic, do string) {
	if was.Partitions != 0 && now.Partitions != 0 {
		c.changed(class, now.Operator, internal, name+": the number of its partitions", was.Partitions, now.Partitions, do)
	}
}

// topics compares the topics that do not belong to the app. Their contents are not state of the app, so
// no difference is more severe than New.
func (c *comparison) topics() {
	verb := map[string]string{"source": "read", "sink": "written"}
	for _, now := range c.new.Topics {
		c.told = append(c.told, now.Operator)
		if was := c.old.topic(now); was != nil {
			c.told = append(c.told, was.Operator)
			c.changed(Safe, now.Operator, "", "topic "+now.Topic+": the serde of its keys", was.Key, now.Key, "")
			c.changed(Safe, now.Operator, "", "topic "+now.Topic+": the serde of its values", was.Value, now.Value, "")
			c.partitions(Safe, "topic "+now.Topic, "", was, &now, "")
		} else {
			what := fmt.Sprintf("topic %s is now %s", now.Topic, verb[now.Role])
			if tables := c.backfilledFrom(now.Operator); tables != nil && find(c.new.Operators, now.Operator).Role == prop.Sink {
				what += ", beginning with the rows of " + listOf("store", tables)
			}
			c.add(New, now.Operator, "", what, "")
			d := &c.found[len(c.found)-1]
			if now.Role == "source" {
				d.input = now.Topic
				d.fills = c.needAllOf(now.Operator)
			}
		}
	}
	for _, was := range c.old.Topics {
		if c.new.topic(was) == nil {
			c.told = append(c.told, was.Operator)
			c.add(Safe, was.Operator, "", fmt.Sprintf("topic %s is no longer %s", was.Topic, verb[was.Role]), "")
		}
	}
}

// operators compares the operators without durable state that have no difference yet.
func (c *comparison) operators() {
	told := func(name string) bool {
		return slices.Contains(c.told, name) || slices.Contains(c.told, strings.TrimSuffix(name, repartitionSuffix))
	}
	for _, now := range c.new.Operators {
		was := find(c.old.Operators, now.Name)
		switch {
		case told(now.Name):
		case was == nil:
			c.add(New, now.Name, "", fmt.Sprintf("this %s is new and has no durable state", now.KindLabel), "")
		case was.KindLabel != now.KindLabel:
			c.add(Safe, now.Name, "", fmt.Sprintf("it was a %s and is a %s, without durable state", was.KindLabel, now.KindLabel), "")
		}
	}
	for _, was := range c.old.Operators {
		if !told(was.Name) && find(c.new.Operators, was.Name) == nil {
			c.add(Safe, was.Name, "", fmt.Sprintf("this %s was removed and had no durable state", was.KindLabel), "")
		}
	}
}

func duration(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
