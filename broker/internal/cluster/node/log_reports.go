package node

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/replica"
)

// describeLastRun adds the previous broker epoch and the kind of shutdown to the registration request. The controller
// uses them to decide whether to trust this broker's logs.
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

// keepEpoch saves a new broker epoch for the next start. It also clears the crash marker in the registration request,
// since the controller has now seen it.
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

// askWithReports sends a request to the controller on behalf of the [Registration]. To each heartbeat it adds reports
// on the logs that may have lost records or have no leader, so that the controller can compare them with other
// replicas.
func (n *Node) askWithReports(request kmsg.Request) (kmsg.Response, error) {
	heartbeat, ok := request.(*kmsg.BrokerHeartbeatRequest)
	if !ok {
		return n.ask(request)
	}
	logs := n.Replicas.Reports()
	reports := make([]controller.LogReport, len(logs))
	var starts []controller.LogStart
	for i, l := range logs {
		reports[i] = controller.LogReport{Topic: l.Topic, Partition: l.Partition, LeaderEpoch: l.LeaderEpoch, LastEpoch: l.LastEpoch,
			End: l.End, Committed: l.Committed, Doubtful: l.Doubtful, Damaged: l.Damaged}
		if l.Start > 0 {
			starts = append(starts, controller.LogStart{Topic: l.Topic, Partition: l.Partition, LeaderEpoch: l.LeaderEpoch, Offset: l.Start})
		}
	}
	controller.SetLogReports(heartbeat, reports, starts...)
	n.Disk.reportUsage(heartbeat)
	response, err := n.ask(request)
	if err != nil {
		return response, err
	}
	// Keep treating the logs as doubtful (possibly missing records) until this broker has applied the metadata that
	// resulted from the report. Older metadata could still name this broker as their leader.
	if slices.ContainsFunc(logs, func(l replica.Report) bool { return l.Doubtful }) && n.awaitPublished(response) {
		n.Replicas.Reported(logs)
	}
	starts, invalid := controller.LogStarts(&response.(*kmsg.BrokerHeartbeatResponse).UnknownTags)
	if invalid != nil {
		return nil, invalid
	}
	for _, s := range starts {
		n.Replicas.InheritStart(s.Topic, s.Partition, s.LeaderEpoch, s.Offset)
	}
	return response, nil
}
