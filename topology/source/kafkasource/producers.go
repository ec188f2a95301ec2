package kafkasource

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/failover"
	"github.com/leatlog/leat/topology/source"
)

// producers tracks whether the topic's producers may still hold records for a failed leader. The source hasn't caught up until they
// have had time to fail over. A failure often ends a call to Read, so this state outlives the call.
type producers struct {
	watch failover.Watch
	// metadata describes the topic at the last refresh.
	metadata map[string]*client.Topic
	// addresses also has the brokers that the cluster no longer lists.
	addresses map[int32]string
}

// producersKey is a key for [source.Host.Share]. A process makes one call to a source's Read at a time.
type producersKey struct{ source string }

func producersOf(host source.Host, topic string) *producers {
	p := &producers{watch: failover.Watch{Topics: []string{topic}, Timeout: host.FailoverTimeout}, addresses: map[int32]string{}}
	return host.Share(producersKey{host.Name}, p).(*producers)
}

// learn takes the result of a refresh.
func (p *producers) learn(found description) {
	partitions := make([]client.PartitionState, len(found.Partitions))
	for _, q := range found.Partitions {
		partitions[q.Partition] = client.PartitionState{Leader: q.Leader, LeaderEpoch: q.LeaderEpoch, Replicas: q.Replicas, ISR: q.ISR}
	}
	p.metadata = map[string]*client.Topic{p.watch.Topics[0]: {Partitions: partitions}}
	for _, b := range found.brokers {
		p.learnAddress(b.NodeID, b.Host, b.Port)
	}
}

func (p *producers) learnAddress(broker int32, host string, port int32) {
	p.addresses[broker] = net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func (p *producers) mayHoldRecords() bool { return len(p.watch.Pending) > 0 }

// problem describes a wait for a silent broker. The other waits are too short to report.
func (p *producers) problem() string {
	i := slices.IndexFunc(p.watch.Pending, func(w failover.Wait) bool { return w.Silent })
	if i < 0 {
		return ""
	}
	w := p.watch.Pending[i]
	return fmt.Sprintf("broker %d has gone silent, and the producers of topic %q may still hold records for it, so windows and joins wait for up to %v: "+
		"they will continue by themselves", w.Broker, w.Topic, w.Wait)
}

// observeFetch takes a successful round of fetches. took excludes the time for which the brokers were asked to wait.
func (f *fetcher) observeFetch(ctx context.Context, took time.Duration) {
	f.producers.watch.Observe(failover.Look{
		Metadata: f.producers.metadata, Ended: time.Now(), Took: max(0, took),
		IsOffline:  func(string) bool { return slices.ContainsFunc(f.partitions, (*partition).isLeaderless) },
		HasResumed: slices.ContainsFunc(f.partitions, func(p *partition) bool { return p.hasResumed }),
	}, f.isSilent(ctx))
	for _, p := range f.partitions {
		p.hasResumed = false
	}
}

// isSilent returns a function like [client.Client.IsSilent]. It uses a new connection, with the source's dialer and login.
func (f *fetcher) isSilent(ctx context.Context) func(broker int32) bool {
	return func(broker int32) bool {
		ctx, cancel := context.WithTimeout(ctx, client.SilentAfter)
		defer cancel()
		address, isKnown := f.addressOf(ctx, broker)
		if !isKnown {
			return true
		}
		caller, err := kgo.NewClient(append(slices.Clip(f.options), kgo.SeedBrokers(address))...)
		if err != nil {
			return true
		}
		defer caller.Close()
		return client.IsSilence(caller.Ping(ctx))
	}
}

// addressOf finds a broker that had failed before the source started only on Leat, and on Kafka 4.0 or later.
func (f *fetcher) addressOf(ctx context.Context, broker int32) (address string, isKnown bool) {
	if f.producers.addresses[broker] == "" {
		request := kmsg.NewPtrDescribeClusterRequest()
		request.IncludeFencedBrokers = true
		if response, err := request.RequestWith(ctx, f.client); err == nil {
			for _, b := range response.Brokers {
				f.producers.learnAddress(b.NodeID, b.Host, b.Port)
			}
		}
	}
	address, isKnown = f.producers.addresses[broker]
	return address, isKnown
}

// listLogEnds returns the ends of a leader's logs, including the records that its followers have yet to copy. It leaves out what the
// leader doesn't reveal. If the leader is gone, the accompanying fetch fails too.
func (f *fetcher) listLogEnds(ctx context.Context, leader int32, partitions []*partition) map[int32]int64 {
	topic := kmsg.ListOffsetsRequestTopic{Topic: f.position.Topic}
	for _, p := range partitions {
		q := kmsg.NewListOffsetsRequestTopicPartition()
		q.Partition = p.id
		q.CurrentLeaderEpoch = p.leaderEpoch
		q.Timestamp = client.LatestOffset
		topic.Partitions = append(topic.Partitions, q)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.ReplicaID = int32(client.LogEnd)
	request.Topics = []kmsg.ListOffsetsRequestTopic{topic}
	response, err := request.RequestWith(ctx, f.client.Broker(int(leader)))
	if err != nil {
		return nil
	}
	ends := map[int32]int64{}
	for _, listed := range response.Topics {
		for _, answer := range listed.Partitions {
			if answer.ErrorCode == 0 {
				ends[answer.Partition] = answer.Offset
			}
		}
	}
	return ends
}
