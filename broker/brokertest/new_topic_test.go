package brokertest_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
)

// newTopic creates a topic, and waits until every node reports a leader and a full ISR for each partition. Nodes can
// lag behind the controller, so asking just one isn't enough.
func newTopic(t *testing.T, name string, partitions int32, replicas int, config map[string]*string, addrs ...string) {
	t.Helper()
	// Nodes that have not registered yet cannot hold replicas. One that dies between a
	// decision and its answer leaves the client to ask again.
	a := admin(t, addrs...)
	await.True(t, fmt.Sprintf("topic %s with %d replicas", name, replicas), func() bool {
		_, err := a.CreateTopic(clusterContext(t), partitions, int16(replicas), config, name)
		return err == nil || errors.Is(err, kerr.TopicAlreadyExists)
	})
	for _, addr := range addrs {
		shown := metadataAt(t, addr)
		await.True(t, fmt.Sprintf("all replicas of %s in sync at %s", name, addr), func() bool {
			found := shown(name)
			return found != nil && len(found[0].Partitions) == int(partitions) && allInSync(found[0].Partitions, replicas)
		})
	}
}

// metadataAt returns a function that fetches topic metadata from the node at addr, whereas a normal client would ask
// any node. The function returns all topics if none are named, and nil if the node doesn't respond.
func metadataAt(t *testing.T, addr string) func(names ...string) []kmsg.MetadataResponseTopic {
	t.Helper()
	client, err := kgo.NewClient(kgo.AlwaysRetryEOF(), kgo.SeedBrokers(addr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return func(names ...string) []kmsg.MetadataResponseTopic {
		request := kmsg.NewPtrMetadataRequest()
		for _, name := range names {
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = &name
			request.Topics = append(request.Topics, topic)
		}
		answer, err := client.SeedBrokers()[0].Request(clusterContext(t), request)
		if err != nil {
			return nil
		}
		return answer.(*kmsg.MetadataResponse).Topics
	}
}

func allInSync(partitions []kmsg.MetadataResponseTopicPartition, replicas int) bool {
	return !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return len(p.Replicas) != replicas || len(p.ISR) != replicas || p.Leader < 0
	})
}

func minInSync(n int) map[string]*string {
	text := strconv.Itoa(n)
	return map[string]*string{"min.insync.replicas": &text}
}
