package streamtest

import "context"

// CommitOnce lets each task commit what it has processed. No task reads the results, so they stay in the repartition topics.
func (d *Driver) CommitOnce() {
	d.t.Helper()
	for _, h := range d.hosts {
		d.must(h.Commit(context.Background()))
	}
}
