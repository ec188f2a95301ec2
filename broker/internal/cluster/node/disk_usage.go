package node

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/replica"
)

// measure prepares a report of the disk's usage for the next heartbeat. Heartbeats don't measure the disk themselves,
// because they must go on while it hangs.
func (w *DiskWatch) measure() {
	n := w.node
	if !n.Registration.Current() {
		return // the logs may not be open yet, and would look empty
	}
	var usage controller.DiskUsage
	image := n.Log.Published()
	n.Replicas.Each(func(r *replica.Replica) {
		if t, known := image.Topic(r.Topic()); known && r.Log() != nil {
			usage.Logs = append(usage.Logs, controller.LogSize{Topic: t.ID, Partition: r.Index(), Bytes: r.Log().Size()})
		}
	})
	free, _, err := n.cfg.Directory.Space()
	if err == nil && n.cfg.Directory.Damaged() == nil { // a failing disk has no space to offer
		usage.Free = int64(free)
	}
	w.usage.Store(&usage)
}

// reportUsage adds the last measurement to a heartbeat, unless it was already sent.
func (w *DiskWatch) reportUsage(heartbeat *kmsg.BrokerHeartbeatRequest) {
	if usage := w.usage.Swap(nil); usage != nil {
		controller.SetDiskUsage(heartbeat, *usage)
	}
}
