package streamtest

import (
	"context"
	"slices"

	"github.com/leatlog/leat/internal/app/task"
	"github.com/leatlog/leat/state"
)

// global is a global table.
type global struct {
	*task.Global
	next []int64 // by partition, the offset of the next record to read
}

// openGlobals opens the global tables and reads their topics.
func (d *Driver) openGlobals() (map[string]state.Reader, error) {
	d.globals = make(map[string]*global)
	readers := make(map[string]state.Reader)
	for _, topic := range d.plan.Globals {
		g, err := task.NewGlobal(context.Background(), d.backend, topic)
		if err != nil {
			return nil, err
		}
		d.globals[topic], readers[topic] = &global{g, make([]int64, len(d.cluster.Log[topic]))}, g.Reader()
	}
	return readers, d.followGlobals()
}

// followGlobals applies the new records of their topics to the global tables.
func (d *Driver) followGlobals() error {
	for topic, g := range d.globals {
		for p := range g.next {
			records := d.cluster.Log[topic][p]
			added := slices.Clone(records[g.next[p]:])
			if recode := d.plan.Recoder(topic); recode != nil {
				for i := range added {
					if err := recode(&added[i]); err != nil {
						return err
					}
				}
			}
			if err := g.Apply(int32(p), added); err != nil {
				return err
			}
			g.next[p] = int64(len(records))
		}
	}
	return nil
}
