package node

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/replica"
)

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
	response, err := n.ask(request)
	// A doubt ends only when this broker has applied what the controller made of it. Older metadata could still
	// name it as the leader.
	if err == nil && slices.ContainsFunc(logs, func(l replica.Report) bool { return l.Doubtful }) && n.awaitPublished(response) {
		n.Replicas.Reported(logs)
	}
	return response, err
}
