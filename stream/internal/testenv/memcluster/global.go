package memcluster

import (
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/task"
)

// Globals are the global tables of a process.
type Globals struct {
	// Readers holds the tables by topic, for use as worker.Config.Globals.
	Readers map[string]state.Reader

	cluster *Cluster
	plan    *plan.Physical
	tables  map[string]*global // by topic
}

type global struct {
	*task.Global
	next []int64 // by partition, the offset of the next record to read
}

// OpenGlobals opens the global tables of a plan and reads their topics.
func (c *Cluster) OpenGlobals(p *plan.Physical, backend state.Backend) (*Globals, error) {
	all := &Globals{Readers: map[string]state.Reader{}, cluster: c, plan: p, tables: map[string]*global{}}
	for _, topic := range p.Globals {
		g, err := task.NewGlobal(context.Background(), backend, topic)
		if err != nil {
			return all, err
		}
		all.tables[topic] = &global{g, make([]int64, len(c.Log[topic]))}
		all.Readers[topic] = g.Reader()
	}
	return all, all.Follow()
}

// Follow brings the tables up to date with their topics.
func (all *Globals) Follow() error {
	for topic, g := range all.tables {
		for p := range g.next {
			records := all.cluster.Log[topic][p]
			added := slices.Clone(records[g.next[p]:])
			if recode := all.plan.Recoder(topic); recode != nil {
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

// Close closes the tables.
func (all *Globals) Close() (err error) {
	for _, g := range all.tables {
		err = errors.Join(err, g.Close())
	}
	clear(all.tables)
	return err
}
