package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Class rates how a difference between two plans affects the app's existing state and topics.
type Class string

// The classes, from least to most severe.
const (
	// Safe: the app continues as before.
	Safe Class = "safe"
	// Warning: the deploy is allowed, but delays results, or puts a later rollback or redrive at risk.
	Warning Class = "warning"
	// New: something starts empty.
	New Class = "new"
	// Rebuilt: a store is recomputed from the input, or an output receives its rows again.
	Rebuilt Class = "rebuild"
	// Orphaned: the app does not use a topic any more. The topic stays until it is deleted.
	Orphaned Class = "orphaned"
	// Incompatible: the app would misread or lose state, records or results.
	Incompatible Class = "incompatible"
)

// Reason is a kind of refusal.
type Reason string

// The reasons.
const (
	InexactRebuild Reason = "inexact rebuild"
	LostRecords    Reason = "lost records"
	NoHistory      Reason = "no history"
	StaleOutput    Reason = "stale output"
	Removed        Reason = "removed"
	MovedOperator  Reason = "moved operator"
)

// Difference is one difference between the deployed plan and the new one.
type Difference struct {
	Class Class `json:"class"`
	// Operator is the name of the operator in the new plan, or in the old one if it was removed.
	Operator string `json:"operator"`
	// What describes the difference.
	What string `json:"what"`
	// Do is a hint for a difference that doesn't refuse the deploy, or "".
	Do string `json:"do,omitempty"`
	// Reason classifies the most common refusals, and is "" for the others.
	Reason Reason `json:"reason,omitempty"`
	// Cause is the same for all stores that are refused for one cause, such as an incomplete input. It is "" for other differences.
	Cause string `json:"cause,omitempty"`
	// Choices lists the ways to resolve a refusal. See [Advised].
	Choices []Choice `json:"choices,omitempty"`
	// Topics lists the affected internal topics.
	Topics []string `json:"topics,omitempty"`
	// Dropped is set for a removed store that the program declares as dropped. Its waiting records may be abandoned.
	Dropped bool `json:"dropped,omitempty"`

	// forgetsWaiting is set if the new plan keeps a store or topic, but can't correctly process the records waiting in it.
	forgetsWaiting bool
	// supersedesWaiting is set if nothing needs the records that the change gives up.
	supersedesWaiting bool
	// instead lists the code changes that would preserve the waiting records.
	instead []Choice
	// needsManualDrain is set if the change makes the running processes fail, so they won't drain when they stop.
	needsManualDrain bool
	// movesWaiting is set for an incompatible change whose remedy, a rescale, preserves the waiting records.
	movesWaiting bool
	// store names the store whose [Decision] already describes this difference, or is "". If the difference is
	// incompatible, that decision is shown as a refusal.
	store string
	// depth counts the operators upstream of a refused store.
	depth int
	// isRoutine hides the difference unless it causes a refusal.
	isRoutine bool
	// hashedInput is the result of [Difference.NeedsKafkaHash].
	hashedInput *ManifestTopic
	// leftovers lists the places whose records cause the incompatibility, see [Difference.Leftovers].
	leftovers []Place
}

// Compare returns the differences between the deployed plan and the new one. Stores come first, then repartition
// topics, other topics and operators, each sorted by name. Partition counts are compared only if both manifests have
// them.
func Compare(old, new *Manifest) []Difference {
	return NewComparison(old, new, nil).Differences
}

// differences lists all differences between the two plans. The stores' decisions must already have been made.
func (c *comparison) differences() []Difference {
	c.findBackfills()
	c.feeds()
	c.stores()
	c.entities()
	c.staleOutputs()
	c.correctedOutputs()
	c.switchedTasks()
	c.resizedOutputs()
	c.forgottenDeletions()
	c.abandonedCollections()
	c.ignoredLoadFirst()
	c.repartitions()
	c.recordsInFlight()
	c.movedOperators()
	c.topics()
	c.operators()
	c.rollupRules()
	c.delayedOutputs()
	c.outputs = c.outputDecisions()
	return c.found
}

// ClassOf returns the most severe class of the differences, or Safe if there are none.
func ClassOf(differences []Difference) Class {
	order := []Class{Safe, Warning, New, Rebuilt, Orphaned, Incompatible}
	worst := 0
	for _, d := range differences {
		worst = max(worst, slices.Index(order, d.Class))
	}
	return order[worst]
}

// comparison decides what a [Change] does with each store and output, given the facts from the cluster, and explains it.
type comparison struct {
	*Change
	differenceList
	told      []string        // operators that have already been compared
	backfills []plan.Backfill // the backfills that the new plan needs
	// history describes what the input topics still contain. If it is nil, no store can be rebuilt.
	history *History
	// returns is set if the program continues as the app's previous one, so that its options express no new wishes. catchesUp
	// is set if its retired stores should catch up. See catch_up.go.
	returns, catchesUp bool
	// refillsDerived is set if derived tables don't catch up themselves, but are refilled from the tables that do.
	refillsDerived bool
	// decisions is keyed by store name. republished lists the outputs that the rebuild writes.
	decisions   map[string]*Decision
	republished []*ManifestOperator
	outputs     []Decision
	// collections has the outdated outputs whose results no store has.
	collections []collection
	// loadFirst lists the inputs that the rebuild loads before all others.
	loadFirst []string
	// rebuild is nil unless the deploy recomputes stores.
	rebuild *Rebuild
	// inFlight says, by topic, how tasks must treat the records that the previous program leaves there.
	inFlight map[string]plan.InFlight
	// recordsLeft is an upper bound for the number of those records. It is only set if the deploy has a rebuild.
	recordsLeft int64
}

// differenceList collects differences.
type differenceList struct{ found []Difference }

// add adds a difference. topic is the internal topic that it concerns, or "".
func (c *differenceList) add(class Class, operator, topic, what, do string) {
	d := Difference{Class: class, Operator: operator, What: what, Do: do}
	if topic != "" {
		d.Topics = []string{topic}
	}
	c.found = append(c.found, d)
}

// refuse adds an incompatible difference, and returns it.
func (c *differenceList) refuse(operator, what string, choices ...Choice) *Difference {
	c.found = append(c.found, Difference{Class: Incompatible, Operator: operator, What: what, Choices: choices})
	return &c.found[len(c.found)-1]
}

// hideFrom marks the differences from an index on as routine.
func (c *comparison) hideFrom(first int) {
	for i := first; i < len(c.found); i++ {
		c.found[i].isRoutine = true
	}
}

// changed adds a difference if two values are not equal.
func (c *differenceList) changed(class Class, operator, topic, what string, was, now any, do string) {
	if was != now {
		c.add(class, operator, topic, fmt.Sprintf("%s changed from %v to %v", what, was, now), do)
	}
}

func (c *comparison) repartitions() {
	for _, now := range c.new.Repartitions {
		c.told = append(c.told, now.Operator)
		was := c.old.anyRepartition(now.Topic)
		if was == nil {
			c.add(New, now.Operator, now.Topic, now.internalName()+" is new", "")
			c.hideFrom(len(c.found) - 1)
			continue
		}
		c.told = append(c.told, was.Operator)
		name := now.internalName()
		c.changed(Safe, now.Operator, now.Topic, name+": the operator's name", was.Operator, now.Operator, "")
		typeComparison{differenceList: &c.differenceList, operator: now.Operator, topic: now.Topic, prefix: name + ": ", drains: true, takesNewFields: true, dropsFields: c.returns}.
			compare(was.contents(&now), contents{now.Key, now.Value, now.Types})
		switch {
		case was.Partitions == 0 || now.Partitions == 0 || was.Partitions == now.Partitions:
		case now.Role == "sink": // there is no state downstream, but a key's new records could overtake those waiting in its old partition
			c.partitions(Safe, name, now.Topic, was, &now)
			d := &c.found[len(c.found)-1]
			d.forgetsWaiting = true
			d.needsManualDrain = true
		default:
			c.partitions(Incompatible, name, now.Topic, was, &now)
			c.found[len(c.found)-1].Choices = c.resizedRepartition(now.Topic, was.Partitions, now.Partitions)
			c.found[len(c.found)-1].movesWaiting = true
		}
	}
	for _, was := range c.old.Repartitions {
		if find(c.new.Repartitions, was.Topic) == nil {
			c.told = append(c.told, was.Operator)
			rename := "keep its previous name with Formerly"
			if was.Role == "sink" {
				rename = "keep its previous name"
			}
			c.add(Orphaned, was.Operator, was.Topic,
				was.internalName()+" is not used any more",
				"if the operator was renamed, "+rename+"; otherwise "+c.pruneAdvice(was.Topic))
			c.found[len(c.found)-1].isRoutine = was.Role != "sink"
			c.found[len(c.found)-1].Dropped = slices.Contains(c.new.Dropped, was.Operator) || c.setsAside(Place{Topic: was.Topic})
		}
	}
}

// internalName returns a description such as "repartition topic shop-by-city-repartition".
func (t ManifestTopic) internalName() string {
	return cmp.Or(t.Role, "repartition") + " topic " + t.Topic
}

// partitions compares the number of partitions of a topic.
func (c *comparison) partitions(class Class, name, internal string, was, now *ManifestTopic) {
	if was.Partitions != 0 && now.Partitions != 0 {
		c.changed(class, now.Operator, internal, name+": its partition count", was.Partitions, now.Partitions, "")
	}
}

// topics compares the input and output topics. They aren't part of the app's state, so almost any change is allowed.
func (c *comparison) topics() {
	verb := map[string]string{"source": "read", "sink": "written"}
	for _, now := range c.new.Topics {
		c.told = append(c.told, now.Operator)
		if was := c.old.topic(now); was != nil {
			c.told = append(c.told, was.Operator)
			c.changed(Safe, now.Operator, "", "topic "+now.Topic+": the serde of its keys", was.Key, now.Key, "")
			c.changed(Safe, now.Operator, "", "topic "+now.Topic+": the serde of its values", was.Value, now.Value, "")
			c.partitions(Safe, "topic "+now.Topic, "", was, &now)
		} else {
			what := fmt.Sprintf("topic %s is now %s", now.Topic, verb[now.Role])
			if now.Role == "source" && c.hasRead(now.Topic) {
				what += ", resuming where an earlier program stopped"
			}
			c.add(New, now.Operator, "", what, "")
		}
	}
	for _, was := range c.old.Topics {
		if c.new.topic(was) == nil {
			c.told = append(c.told, was.Operator)
			c.add(Safe, was.Operator, "", fmt.Sprintf("topic %s is no longer %s", was.Topic, verb[was.Role]), "")
		}
	}
}

// operators compares the remaining operators, which have no durable state.
func (c *comparison) operators() {
	defer c.hideFrom(len(c.found))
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
