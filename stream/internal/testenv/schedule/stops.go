package schedule

import (
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
)

// Stop stops the nth app until [World.Resume]. The other apps keep running.
func (w *World) Stop(n int) {
	w.stopApp(w.apps[n])
	w.apps[n].cluster.Life = progress.UpstreamLife{StoppedAt: w.now.UnixMilli()}
}

// Resume starts the nth app after [World.Stop].
func (w *World) Resume(n int) {
	w.apps[n].cluster.Life = progress.UpstreamLife{}
	w.startWithRandomWorkers(w.apps[n])
}

// clustersExcept returns the clusters of all apps but the nth.
func (w *World) clustersExcept(n int) (others []*memcluster.Cluster) {
	for i, a := range w.apps {
		if i != n {
			others = append(others, a.cluster)
		}
	}
	return others
}
