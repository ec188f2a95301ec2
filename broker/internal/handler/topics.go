package handler

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// metadataLag is how long a request waits for a topic that this node does not know yet. The client
// may have learned of the topic from a node that is ahead. Some clients do not retry: franz-go in
// transactions, Java in OffsetCommit, sarama in ListOffsets.
const metadataLag = time.Second

// whenKnown waits up to metadataLag for the given topics and partitions to appear in the metadata, and then passes
// the latest image to call. A single-broker cluster doesn't wait, because no other broker can have newer metadata.
func (h *Handler) whenKnown(topics []wantedTopic, call func(*metadata.Image)) {
	if image := h.Image(); len(image.Brokers()) < 2 || !slices.ContainsFunc(topics, wantedTopic.mayCome) {
		call(image)
		return
	}
	h.AwaitImage(func(image *metadata.Image) bool {
		return !slices.ContainsFunc(topics, func(w wantedTopic) bool { return !w.in(image) })
	}, metadataLag, call)
}

// wantedTopic is a topic that a request refers to, by name or by ID.
type wantedTopic struct {
	name    string
	id      metadata.UUID
	highest int32 // highest partition
}

// mayCome reports whether the topic is worth waiting for, which requires an ID or a valid name.
func (w wantedTopic) mayCome() bool {
	return w.id != metadata.UUID{} || metadata.ValidateTopicName(w.name) == nil
}

func (w wantedTopic) in(image *metadata.Image) bool {
	if w.name == metadata.ClusterTopic || w.id == metadata.ClusterTopicID {
		return true
	}
	t, ok := image.Topic(w.name)
	if w.name == "" {
		t, ok = image.TopicByID(w.id)
	}
	return ok && int(w.highest) < len(t.Partitions)
}

// resolveTopic finds a topic by its id or by its name.
func resolveTopic(image *metadata.Image, byID bool, name string, id [16]byte) (metadata.UUID, string, *kerr.Error) {
	if byID {
		if metadata.UUID(id) == metadata.ClusterTopicID {
			return metadata.ClusterTopicID, metadata.ClusterTopic, nil
		}
		if t, ok := image.TopicByID(metadata.UUID(id)); ok {
			return t.ID, t.Name, nil
		}
		return metadata.UUID{}, "", kerr.UnknownTopicID
	}
	if name == metadata.ClusterTopic {
		return metadata.ClusterTopicID, name, nil
	}
	if t, ok := image.Topic(name); ok {
		return t.ID, t.Name, nil
	}
	return metadata.UUID{}, "", kerr.UnknownTopicOrPartition
}

// resolveTopicFor looks up a topic and checks that the caller may perform operation on it. For a lookup by name, an
// unauthorized caller can't tell from the error whether the topic exists.
func resolveTopicFor(who authorize.Caller, operation kmsg.ACLOperation, image *metadata.Image, byID bool, name string, id [16]byte) (metadata.UUID, string, *kerr.Error) {
	found, known, err := resolveTopic(image, byID, name, id)
	if who.Unrestricted() || (byID && err != nil) {
		return found, known, err
	}
	if byID {
		name = known
	}
	if denial := who.Needs(operation, authorize.OnTopic, name); denial != nil {
		return metadata.UUID{}, "", denial
	}
	return found, known, err
}

// partition looks up a local partition by topic name and index.
func (h *Handler) partition(image *metadata.Image, topic string, index int32) (partition.Partition, *kerr.Error) {
	id, _, err := resolveTopic(image, false, topic, [16]byte{})
	if err != nil {
		return nil, err
	}
	return h.Partitions.Partition(id, index)
}

// clusterTopic returns the metadata topic. The active controller leads it.
func clusterTopic(image *metadata.Image) *metadata.Topic {
	leader, epoch := image.Controller()
	nodes := []int32{leader}
	return &metadata.Topic{Name: metadata.ClusterTopic, ID: metadata.ClusterTopicID,
		Partitions: []metadata.Partition{{Replicas: nodes, ISR: nodes, Leader: leader, LeaderEpoch: epoch}}}
}

// leaderOf returns the leader of a partition and its epoch, -1 and -1 if the partition does not
// exist.
func leaderOf(image *metadata.Image, id metadata.UUID, partition int32) (leader, epoch int32) {
	if id == metadata.ClusterTopicID {
		return image.Controller()
	}
	t, _ := image.TopicByID(id)
	if p := t.Partition(partition); p != nil {
		return p.Leader, p.LeaderEpoch
	}
	return -1, -1
}

// endpoint is the address of a broker.
type endpoint = kmsg.MetadataResponseBroker

// endpointOf returns the address of a broker for a listener, if it has one.
func endpointOf(b *metadata.Broker, listener string) (endpoint, bool) {
	l, ok := b.Listener(listener)
	e := endpoint{NodeID: b.ID, Host: l.Host, Port: l.Port}
	if b.Rack != "" {
		e.Rack = &b.Rack
	}
	return e, ok
}

// endpointsOf returns the addresses of brokers for the listener of the request, without duplicates.
func endpointsOf(image *metadata.Image, request *wire.Request, ids []int32) []endpoint {
	slices.Sort(ids)
	var list []endpoint
	for _, id := range slices.Compact(ids) {
		if b, ok := image.Broker(id); ok {
			if e, ok := endpointOf(b, request.Conn.Listener); ok {
				list = append(list, e)
			}
		}
	}
	return list
}
