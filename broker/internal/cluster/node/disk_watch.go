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
)

// A disk can hang without returning an error, for example when a network volume is detached. Heartbeats don't touch
// the disk, so the broker would remain the leader of partitions that it can't write to.
//
// The disk counts as hung while any operation has been running for at least Config.DiskTimeout. The broker's
// heartbeats then ask the controller to fence it, and other replicas take over. If this node is the active
// controller, it can't store that change. In that case the other controllers elect a new leader, which fences the
// broker when its session expires.
//
// A slow operation loses no data, so the node returns to service as soon as the operation completes. The alternative
// is to exit, as CockroachDB does. But a process that is blocked on its disk often can't exit, and a single slow sync
// would force a restart.

const (
	// diskChecks is the number of checks within Config.DiskTimeout.
	diskChecks = 15
	// diskProbes is the number of test writes per Config.DiskTimeout. They let an idle node detect a hung disk before a
	// producer runs into it.
	diskProbes = 3
	probeName  = ".probe"
)

// DiskWatch notices when the disk of a node hangs. Safe for concurrent use.
type DiskWatch struct {
	node  *Node
	hung  atomic.Pointer[error]
	usage atomic.Pointer[controller.DiskUsage] // the latest measurement, or nil if a heartbeat has already sent it
}

// Hung returns an error that names the stuck operation, or nil if the disk is responsive.
func (w *DiskWatch) Hung() error {
	if err := w.hung.Load(); err != nil {
		return *err
	}
	return nil
}

// HandsOver reports whether the disk is hung and there are other brokers to take over.
func (w *DiskWatch) HandsOver() bool {
	if w.Hung() == nil {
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

// watch monitors in-flight disk operations until the node stops. It updates w.hung before logging, because the logger
// may write to the same disk and block.
func (w *DiskWatch) watch() {
	cfg := &w.node.cfg
	for cfg.Sleep(cfg.DiskTimeout / diskChecks) {
		oldest, checks := cfg.Disk.Tick()
		if checks < diskChecks {
			if w.hung.Swap(nil) != nil {
				cfg.Logger.Warn().Msg("the disk is responding again. This node is returning to service")
			}
			continue
		}
		waited := (cfg.DiskTimeout * time.Duration(checks) / diskChecks).Round(time.Millisecond)
		err := fmt.Errorf("the disk hangs: %s of %s has not returned for %v", oldest.Kind, oldest.Path, waited)
		if w.hung.Swap(&err) == nil {
			cfg.Logger.Error().Err(err).
				Msg("the disk is not responding. Other replicas will take over this node's partitions until it recovers. Check the disk, or raise disk.timeout.ms if it is only slow")
		}
	}
}

// probe periodically writes a small file and measures disk usage, until the node stops.
func (w *DiskWatch) probe() {
	cfg := &w.node.cfg
	for cfg.Sleep(cfg.DiskTimeout / diskProbes) {
		// Even a failed write shows that the disk isn't hung. The partition logs report their own I/O errors.
		_ = vfs.WriteFile(cfg.Disk, path.Join(cfg.Directory.Root(), probeName), []byte("\n"), true)
		w.measure()
	}
}
