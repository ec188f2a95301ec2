package assign

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
)

// Layout holds a plan's partition counts and tasks on a particular cluster.
type Layout struct {
	// Partitions maps each topic's full name to its partition count. It includes the internal topics.
	Partitions map[string]int32
	// Tasks lists all tasks in sorted order. A sub-topology's task n reads partition n of every source that has such a
	// partition.
	Tasks []plan.TaskID
}

// NewLayout computes the partition counts of an app's internal topics, and the resulting tasks. existing maps each
// existing topic's full name to its partition count. If an input or output topic is missing, the error names the
// operator that needs it.
//
// An internal topic takes its partition count from the first of these that is available:
//
//  1. The count that the program sets.
//  2. The existing topic.
//  3. The changelogs of the tasks that read it.
//  4. The topics that it is co-partitioned with.
//  5. The number of tasks that write it.
//
// As a result, state downstream of a repartition topic stays in place when the app's input gains partitions.
func NewLayout(p *plan.Physical, app string, existing map[string]int32) (*Layout, error) {
	l := &Layout{Partitions: make(map[string]int32)}
	if err := l.takeExternal(p, app, existing); err != nil {
		return nil, err
	}
	for _, t := range p.InternalTopics() {
		if name := t.FullName(app); t.Partitions > l.Partitions[name] {
			l.Partitions[name] = t.Partitions
		}
	}
	for _, t := range p.InternalTopics() {
		l.offer(t, app, existing[t.FullName(app)])
	}
	l.followState(p, app, existing)
	for l.step(p, app) {
	}
	if err := l.check(p, app); err != nil {
		return nil, err
	}
	l.Tasks = l.Outline(p, app).Tasks()
	return l, nil
}

func (l *Layout) takeExternal(p *plan.Physical, app string, existing map[string]int32) error {
	var missing []error
	taken := make(map[string]bool)
	take := func(t plan.Topic, role, operator string) {
		if t.Internal || taken[t.Name] {
			return
		}
		taken[t.Name] = true
		n, ok := existing[t.Name]
		if !ok || n < 1 {
			missing = append(missing, fmt.Errorf("topic %q, which %s %q, does not exist: create it with: %s",
				t.Name, role, operator, p.SettingsOf(t.Name, existing).CreateCommand(t.Name)))
			return
		}
		l.Partitions[t.FullName(app)] = n
	}
	for i := range p.SubTopologies {
		for _, s := range p.SubTopologies[i].Sources {
			if s.Redrive { // a redrive topic is created on first use, so it may be missing
				l.Partitions[s.Name] = existing[s.Name]
				continue
			}
			take(s.Topic, "is read by source", s.Operator)
		}
		for _, s := range p.SubTopologies[i].Sinks {
			take(s.Topic, "is written by sink", s.Operator)
		}
	}
	return errors.Join(missing...)
}

// offer gives n partitions to an internal topic whose count is still unknown, and reports whether it did. n may be 0.
func (l *Layout) offer(t plan.Topic, app string, n int32) bool {
	name := t.FullName(app)
	if !t.Internal || l.Partitions[name] != 0 || n <= 0 {
		return false
	}
	l.Partitions[name] = n
	return true
}

// followState sizes each new repartition topic to match the existing changelogs downstream. You can therefore insert
// a repartition upstream of a store without losing its state.
func (l *Layout) followState(p *plan.Physical, app string, existing map[string]int32) {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, store := range s.Stores {
			n := existing[plan.ChangelogTopic(app, store)]
			for _, source := range s.Sources {
				l.offer(source.Topic, app, n)
			}
		}
	}
}

// step derives further partition counts from the known ones, and reports whether it found any. Co-partitioning is a
// requirement, so it takes precedence over the default of one partition per writing task.
func (l *Layout) step(p *plan.Physical, app string) bool {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, group := range s.Copartitioned {
			if l.fillGroup(s, group, app) {
				return true
			}
		}
	}
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		if !l.known(s, app) {
			continue
		}
		n := l.TaskCount(s, app)
		changed := false
		for _, sink := range s.Sinks {
			if l.offer(sink.Topic, app, n) {
				changed = true
			}
		}
		if changed {
			return true
		}
	}
	return false
}

// fillGroup copies a known partition count to the unsized internal topics in a co-partitioned group. It reports
// whether anything changed.
func (l *Layout) fillGroup(s *plan.SubTopology, group []int, app string) bool {
	var n int32
	for _, i := range group {
		n = max(n, l.Partitions[s.Sources[i].FullName(app)])
	}
	changed := false
	for _, i := range group {
		if l.offer(s.Sources[i].Topic, app, n) {
			changed = true
		}
	}
	return changed
}

func (l *Layout) known(s *plan.SubTopology, app string) bool {
	return !slices.ContainsFunc(s.Sources, func(source plan.Source) bool { return l.Partitions[source.FullName(app)] == 0 && !source.Redrive })
}

// TaskCount returns the number of tasks that run a sub-topology, which is the largest partition count among its sources.
func (l *Layout) TaskCount(s *plan.SubTopology, app string) int32 {
	var n int32
	for _, source := range s.Sources {
		n = max(n, l.Partitions[source.FullName(app)])
	}
	return n
}

func (l *Layout) check(p *plan.Physical, app string) error {
	var wrong []error
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, source := range s.Sources {
			if l.Partitions[source.FullName(app)] == 0 && !source.Redrive {
				wrong = append(wrong, fmt.Errorf("cannot determine the partition count of internal topic %q (source %q): set it with the Partitions option",
					source.FullName(app), source.Operator))
			}
		}
		for _, group := range s.Copartitioned {
			if err := l.checkGroup(s, group, app); err != nil {
				wrong = append(wrong, err)
			}
		}
	}
	return errors.Join(wrong...)
}

func (l *Layout) checkGroup(s *plan.SubTopology, group []int, app string) error {
	var list []string
	counts := map[int32]bool{}
	for _, i := range group {
		name := s.Sources[i].FullName(app)
		counts[l.Partitions[name]] = true
		list = append(list, fmt.Sprintf("%s has %d", name, l.Partitions[name]))
	}
	if len(counts) <= 1 {
		return nil
	}
	return fmt.Errorf("sub-topology %d joins topics by key that must have equal numbers of partitions: %s: repartition one of them", s.ID, strings.Join(list, ", "))
}

// Reads returns the full names of the topics that a task reads. It omits topics that lack the task's partition.
func (l *Layout) Reads(p *plan.Physical, app string, id plan.TaskID) []string {
	var topics []string
	for _, s := range p.SubTopologies[id.SubTopology].Sources {
		if name := s.FullName(app); id.Partition < l.Partitions[name] {
			topics = append(topics, name)
		}
	}
	return topics
}

// Has reports whether there is such a task.
func (l *Layout) Has(id plan.TaskID) bool {
	_, found := slices.BinarySearchFunc(l.Tasks, id, CompareTasks)
	return found
}

// Moved looks for a store whose source topic has changed its partition count since l was computed, so that keys no
// longer match their state. now holds the current partition counts.
func (l *Layout) Moved(p *plan.Physical, app string, now map[string]int32) (store, topic string, found bool) {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		if len(s.Stores) == 0 {
			continue
		}
		for _, source := range s.Sources {
			name := source.FullName(app)
			if n, known := now[name]; known && n != l.Partitions[name] && !source.Redrive {
				return s.Stores[0].Name, name, true
			}
		}
	}
	return "", "", false
}
