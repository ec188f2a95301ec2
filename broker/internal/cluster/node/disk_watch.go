package node

import (
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/mutant"
)

// A disk can stop answering without an error, for example if a network volume is detached. Heartbeats
// need no disk, so the controller would keep such a broker as the leader of partitions that take no
// writes.
//
// The disk counts as hung while any operation on it has been running for Config.DiskTimeout. The
// heartbeats then ask the controller to fence the broker, and other replicas take over. If this node
// is the active controller, it cannot store that change. The other controllers then elect a new one,
// which fences the broker when its session ends.
//
// Nothing is lost by a late operation, so the node returns by itself when the operation does, like one
// that was suspended. The alternative is to end the process, as CockroachDB does. But a process that
// waits for its disk often cannot end, and one slow sync would cost a restart.

const (
	// diskChecks is the number of checks within Config.DiskTimeout.
	diskChecks = 15
	// diskProbes is the number of test writes within Config.DiskTimeout. They find the hung disk of an
	// idle node before a producer has to wait for it.
	diskProbes = 3
	probeName  = ".probe"
)

// DiskWatch notices when the disk of a node hangs. Safe for concurrent use.
type DiskWatch struct {
	node  *Node
	hung  atomic.Pointer[error]
	usage atomic.Pointer[controller.DiskUsage] // nil once a heartbeat has taken it
}

// Hung returns an error that names the operation for which the node waits, or nil if the disk answers.
func (w *DiskWatch) Hung() error {
	if err := w.hung.Load(); err != nil {
		return *err
	}
	return nil
}

// HandsOver reports whether the disk hangs and there are other brokers that can serve the clients.
func (w *DiskWatch) HandsOver() bool {
	if w.Hung() == nil || mutant.Is(mutant.HungDiskKeepsLeading) {
		return false
	}
	return slices.ContainsFunc(w.node.Log.Published().Brokers(), func(b metadata.Broker) bool { return b.ID != w.node.ID })
}

func (w *DiskWatch) start() {
	w.node.cfg.Go(w.watch)
	if !w.node.cfg.Alone {
		w.node.cfg.Go(w.probe)
	}
}

// watch checks the running operations until the node stops. It changes the state before it logs,
// because the log may be a file on the same disk.
func (w *DiskWatch) watch() {
	cfg := &w.node.cfg
	for cfg.Sleep(cfg.DiskTimeout / diskChecks) {
		oldest, checks := cfg.Disk.Tick()
		if checks < diskChecks {
			if w.hung.Swap(nil) != nil {
				cfg.Logger.Warn().Msg("the disk answers again. This node returns to service")
			}
			continue
		}
		waited := (cfg.DiskTimeout * time.Duration(checks) / diskChecks).Round(time.Millisecond)
		err := fmt.Errorf("the disk hangs: %s of %s has not returned for %v", oldest.Kind, oldest.Path, waited)
		if w.hung.Swap(&err) == nil {
			cfg.Logger.Error().Err(err).
				Msg("the disk does not answer. Other replicas take over the partitions of this node until it does. Check the disk, or raise disk.timeout.ms if it is only slow")
		}
	}
}

// probe writes a small file and measures the disk, again and again, until the node stops.
func (w *DiskWatch) probe() {
	cfg := &w.node.cfg
	for cfg.Sleep(cfg.DiskTimeout / diskProbes) {
		// An error is an answer too. The logs report errors when they meet them.
		_ = vfs.WriteFile(cfg.Disk, path.Join(cfg.Directory.Root(), probeName), []byte("\n"), true)
		w.measure()
	}
}
