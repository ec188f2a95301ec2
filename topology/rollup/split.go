package rollup

import (
	"maps"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/metric"
)

// This file adapts the state after a rescale.
//
// A rescale splits each task into several, and gives each of them a copy of the whole store. A task notices this at
// startup, and forgets the series or groups that now belong to its siblings. A collector's open cells can't be split
// by series, but they don't need to be, because the mergers add them up anyway. They stay with the task that kept its
// number.
//
// We could have kept a snapshot and a journal for each of many key groups, as Flink does. But then every commit would
// write a row per key group, and every request a record per key group, just to save one copy during a rescale.

// place identifies the task that wrote a store, and how many tasks there were.
type place struct{ Task, Tasks int32 }

// move updates p to the current task. It returns the previous place, and whether the number of tasks changed.
func (p *place) move(ctx plan.Context) (former place, moved bool) {
	former = *p
	*p = place{ctx.Task().Partition, ctx.Tasks()}
	return former, former.Tasks != 0 && former.Tasks != p.Tasks
}

// owns reports whether a series belongs to this task's partition.
func (p *place) owns(series uint64) bool {
	return metric.PartitionOf(series, int(p.Tasks)) == int(p.Task)
}

func (c *collector) split() error {
	former, moved := c.head.move(c.i.Ctx)
	if !moved {
		return nil
	}
	c.head.Partitions = int(c.head.Tasks)
	c.head.HasNews = true
	c.journal.outdated = true
	before := c.slots.Len()
	for slot, s := range c.all() {
		if !c.head.owns(s.id) {
			c.forget(slot)
		}
	}
	if former.Task != c.head.Task {
		for _, r := range c.rules {
			for _, g := range r.groups {
				g.cells = nil
			}
			for _, g := range r.held { // resend the holds, which the mergers know only under the original task's number
				g.hold.announced = never
			}
		}
	}
	return c.tidy(before)
}

func (m *merger) split() {
	ctx := m.i.Ctx
	if _, moved := m.head.move(ctx); !moved {
		return
	}
	m.journal.outdated = true
	isForeign := func(key int) bool { return ctx.TaskOf([]byte(strconv.Itoa(key))) != m.head.Task }
	for _, r := range slices.Concat(m.rules, m.retired) {
		maps.DeleteFunc(r.groups, func(group metric.Labels, _ *mergedGroup) bool { return isForeign(messageKey(group)) })
	}
	for collector, queue := range m.inbox {
		m.inbox[collector] = slices.DeleteFunc(queue, func(waiting message) bool {
			key, hasUpdates := waiting.updatesKey()
			return hasUpdates && isForeign(key)
		})
	}
}

// updatesKey returns the key of a message with updates, or false for a report.
func (m *message) updatesKey() (key int, ok bool) {
	d := metric.NewDecoder(m.body)
	if d.Int() != updatesMessage {
		return 0, false
	}
	d.Int() // skip the rule ID
	return messageKey(readGroupUpdate(d).labels), true
}
