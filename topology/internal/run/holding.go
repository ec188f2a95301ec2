package run

import "github.com/leatlog/leat/topology/internal/graph"

// holder is a [Stateful] operator that keeps records or timers in a store until their turn comes.
type holder interface {
	// holding returns the name of the store, and reports whether something waits in it.
	holding() (store string, waits bool, err error)
}

// Holding implements plan.Holder.
func (i *Instance) Holding() (stores []string, err error) {
	for _, id := range i.part.Nodes {
		n := i.Graph.Nodes[id]
		for _, o := range i.operators[id] {
			switch o := o.(type) {
			case holder:
				store, waits, err := o.holding()
				if err != nil {
					return nil, err
				}
				if waits {
					stores = append(stores, store)
				}
			case Closing:
				if (n.Final() || n.Kind == graph.Suppress) && o.HasOpen() {
					stores = append(stores, n.Store.Name)
				}
			}
		}
	}
	return stores, nil
}

func (b *Backlog[K, V]) holding() (string, bool, error) { return b.storeName, b.All.Len() > 0, nil }

func (q *Queues) holding() (string, bool, error) { return q.index.holding() }

// holding drops the keys of removed entries from the head until it finds an entry that exists.
func (x *timeIndex) holding() (string, bool, error) {
	for {
		if due, err := x.next(); err != nil || due == never {
			return x.storeName, false, err
		}
		if row, err := x.get([]byte(x.head[0]), 0); row != nil || err != nil {
			return x.storeName, err == nil, err
		}
		x.head.Pop()
	}
}
