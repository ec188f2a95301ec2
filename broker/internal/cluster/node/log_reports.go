package node

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/replica"
)

// describeLastRun tells the controller, in the registration, how far it can trust the logs of this broker.
func (n *Node) describeLastRun() {
	last := n.cfg.Membership.cfg.Book.Page()
	request := n.cfg.Registration
	if last.BrokerEpoch == nil {
		return
	}
	request.PreviousBrokerEpoch = *last.BrokerEpoch
	switch {
	case n.cfg.Directory.BrokerEpoch() == *last.BrokerEpoch:
	case last.Unsynced:
		controller.SetShutdown(request, controller.CrashWithoutSync)
	default:
		controller.SetShutdown(request, controller.Crash)
	}
}

// keepEpoch stores the epoch of a registration for the next start. The controller now knows of any earlier crash.
func (n *Node) keepEpoch(epoch int64) error {
	err := n.cfg.Membership.cfg.Book.Keep(func(p *AddressPage) {
		p.BrokerEpoch = &epoch
		p.Unsynced = n.cfg.Replicas.Flush != replica.FlushSync
	})
	if err == nil {
		n.cfg.Directory.SetBrokerEpoch(epoch)
		controller.SetShutdown(n.cfg.Registration, controller.CleanShutdown) // in case this process must register again
	}
	return err
}

// askWithReports is ask for the [Registration]. It adds to each heartbeat the logs that are doubtful, and those of
// partitions without a leader, so that the controller can compare them with other replicas.
func (n *Node) askWithReports(request kmsg.Request) (kmsg.Response, error) {
	heartbeat, ok := request.(*kmsg.BrokerHeartbeatRequest)
	if !ok {
		return n.ask(request)
	}
	logs := n.Replicas.Reports()
	reports := make([]controller.LogReport, len(logs))
	for i, l := range logs {
		reports[i] = controller.LogReport(l)
	}
	controller.SetLogReports(heartbeat, reports)
	n.Disk.reportUsage(heartbeat)
	response, err := n.ask(request)
	// A doubt ends only when this broker has applied what the controller made of it. Older metadata could still
	// name it as the leader.
	if err == nil && slices.ContainsFunc(logs, func(l replica.Report) bool { return l.Doubtful }) && n.awaitPublished(response) {
		n.Replicas.Reported(logs)
	}
	return response, err
}
