package inspect

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// Cluster is what the brokers that answer know about their cluster.
type Cluster struct {
	Topics  map[string]*client.Topic
	Brokers []*Broker
	Dirs    []kadm.DescribedLogDir
	// Quorum is nil if the cluster doesn't describe it. QuorumErr is set if an outage is the reason.
	Quorum    *Quorum
	QuorumErr error
}

// DescribeCluster describes the brokers and the quorum. Problems will be reported only for the given topics.
func DescribeCluster(ctx context.Context, c *client.Client, topics map[string]*client.Topic) (Cluster, error) {
	cluster := Cluster{Topics: topics}
	brokers, err := c.Brokers(ctx)
	if err != nil {
		return cluster, err
	}
	if c.ClusterHidden(ctx) { // polling must not fill the audit log with denials
		cluster.Brokers = Brokers(brokers, topics, nil)
		return cluster, nil
	}
	cluster.Dirs = LogDirs(ctx, c, nil)
	cluster.Brokers = Brokers(brokers, topics, cluster.Dirs)
	addReports(ctx, c, cluster.Brokers)
	// The quorum comes last. During an election its answer takes seconds, and would delay other answers on its connection.
	cluster.Quorum, err = DescribeQuorum(ctx, c)
	if client.IsOutage(err) {
		cluster.QuorumErr = err
	}
	return cluster, nil
}

// addReports asks the running brokers for their own assessment.
func addReports(ctx context.Context, c *client.Client, brokers []*Broker) {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, b := range brokers {
		if b.State == stateDown || b.State == stateUnreachable {
			continue
		}
		requests.Go(func() {
			report, err := logcheck.Ask(ctx, c.Broker(b.ID), logcheck.Show)
			if client.IsOutage(err) { // other errors mean that the broker doesn't offer reports to this client
				b.reportErr = err
			}
			b.truncated = report.Truncated
			b.health = report.Health
			if b.diskFull() {
				b.State += ", disk full"
			}
		})
	}
	requests.Wait()
}
