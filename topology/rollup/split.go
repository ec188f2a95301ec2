package rollup

import (
	"maps"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/metric"
)

// This file continues after a rescale.
//
// A rescale splits each task into several, and gives each of them a copy of the whole store. A task notices that at its start, and forgets
// the series or groups that now belong to the others. The open cells of a collector cannot be divided by series, and need not be, because
// the mergers add them up: they stay with the task that has kept its number.
//
// The rejected alternative is a snapshot and a journal for each of many key groups, as Flink has them. Each commit would then write a row for
// each key group, and each request a record, every day, to save one copy at a rescale.

// place says for which task a store was written.
type place struct{ Task, Tasks int32 }

// move sets the place to that of a task, and returns the former one if the number of tasks has changed.
func (p *place) move(ctx plan.Context) (former place, moved bool) {
	former = *p
	*p = place{ctx.Task().Partition, ctx.Tasks()}
	return former, former.Tasks != 0 && former.Tasks != p.Tasks
}

// owns reports whether receivers write the samples of a series to the partition of the task.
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
			for _, g := range r.held { // the mergers know only the parent's holds
				g.hold.announced = never
			}
		}
	}
	return c.tidy(before)
}

func (m *merger) split() {
	ctx, knowsKeys := m.i.Ctx.(plan.PartitionContext)
	if _, moved := m.head.move(m.i.Ctx); !moved || !knowsKeys {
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
	d.Int() // the rule
	return messageKey(readGroupUpdate(d).labels), true
}
