package brokersim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// watch looks for a request's effect in the committed metadata while the request is in flight.
type watch struct {
	topic string
	shows func(*metadata.Topic) bool
	seen  bool
}

func (w *watch) look(image *metadata.Image) {
	if t, ok := image.Topic(w.topic); ok && w.shows(t) {
		w.seen = true
	}
}

// observe is called before a node applies a committed entry to image. An entry can hold the changes of several requests,
// and a later one may override an earlier one, so the watches look at the metadata after each change.
func (a *administration) observe(image *metadata.Image, e quorum.Entry) {
	if len(a.watches) == 0 || len(e.Value) == 0 || e.Offset <= a.c.newest.Offset() {
		return
	}
	changes, err := metadata.Decode(e.Value)
	if err != nil {
		a.c.Fail("I8: the metadata at offset %d can't be decoded: %v", e.Offset, err)
	}
	for i := range changes {
		image, _, err = image.Apply(e.Offset, e.Epoch, changes[i:i+1])
		if err != nil {
			a.c.Fail("I8: the metadata at offset %d can't be applied: %v", e.Offset, err)
			return
		}
		for _, w := range a.watches {
			w.look(image)
		}
	}
}

// decide sends a request to the controller, and reports whether it was acknowledged. If so, the committed metadata must
// have shown the effect by now. Committed metadata never changes (I8), so every later controller has the effect too.
func (h *chore) decide(request kmsg.Request, topic string, shows func(*metadata.Topic) bool) bool {
	c := h.c
	recoveries := c.recoveries()
	w := &watch{topic: topic, shows: shows}
	w.look(c.newest)
	h.watches = append(h.watches, w)
	err := h.client.send(h.client.anyNode(), request)
	h.watches = slices.DeleteFunc(h.watches, func(other *watch) bool { return other == w })
	if err != nil {
		return false
	}
	if !w.seen && c.recoveries() == recoveries {
		c.Fail("I16: %s was acknowledged for %s, but the committed metadata has never shown its effect", kmsg.NameForKey(request.Key()), topic)
	}
	if n := c.activeController(); n != nil {
		c.struck(n)
	}
	return true
}

// mostTransactedPartitions limits the growth of transactedTopic. Producers don't use the added partitions.
const mostTransactedPartitions = transactedPartitions + 3

func (h *chore) addPartition() {
	t, ok := h.c.newest.Topic(transactedTopic)
	if !ok || len(t.Partitions) >= mostTransactedPartitions {
		return
	}
	count := len(t.Partitions) + 1
	h.decide(growth(t.Name, count), t.Name, func(t *metadata.Topic) bool { return len(t.Partitions) >= count })
}

func growth(topic string, count int) kmsg.Request {
	return &kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: 1000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: int32(count)}}}
}

// alterConfig changes the segment size of transactedTopic.
func (h *chore) alterConfig() {
	t, ok := h.c.newest.Topic(transactedTopic)
	if !ok {
		return
	}
	const key = "segment.bytes"
	value := fmt.Sprint(8<<10 + h.c.s.Random.IntN(16<<10))
	h.decide(h.alteration(t, key, value), t.Name, func(t *metadata.Topic) bool { return t.Config[key] == value })
}

// alteration returns an AlterConfigs or IncrementalAlterConfigs request that changes one setting.
func (h *chore) alteration(t *metadata.Topic, key, value string) kmsg.Request {
	if h.c.s.Chance(500) {
		return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
		}}}
	}
	config := maps.Clone(t.Config)
	config[key] = value
	resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Name}
	for _, name := range sortedKeys(config) {
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: new(config[name])})
	}
	return &kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{resource}}
}

// moveLeader reorders a partition's replicas, and then elects the new preferred replica.
func (h *chore) moveLeader() {
	random := h.c.s.Random
	topics := []string{"t0", transactedTopic, tableTopic, metadata.OffsetsTopic, metadata.TransactionsTopic}
	t, ok := h.c.newest.Topic(topics[random.IntN(len(topics))])
	if !ok {
		return
	}
	id := random.Int32N(int32(len(t.Partitions)))
	if !h.reassign(t.Name, id, h.someReplicas(nodeCount)) {
		return
	}
	r := &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 1000, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: t.Name, Partitions: []int32{id}}}}
	h.decide(r, t.Name, ofPartition(id, func(p *metadata.Partition) bool { return p.Leader == p.Replicas[0] }))
}

// cancelMove starts a move, and cancels it.
func (h *chore) cancelMove() {
	if h.c.losesDisks { // a move can leave a single replica
		return
	}
	id := h.c.s.Random.Int32N(2)
	if !h.reassign(movedTopic, id, h.someReplicas(2)) {
		return
	}
	h.c.s.Sleep(h.c.s.Between(0, 20*time.Millisecond))
	if h.decide(reassignment(movedTopic, id, nil), movedTopic, ofPartition(id, func(p *metadata.Partition) bool { return !p.Moving() })) {
		h.c.stats.MovesCancelled++
	}
}

func (h *chore) someReplicas(count int) (replicas []int32) {
	for _, n := range h.c.s.Random.Perm(nodeCount)[:count] {
		replicas = append(replicas, int32(n)+1)
	}
	return replicas
}

func (h *chore) reassign(topic string, id int32, replicas []int32) bool {
	return h.decide(reassignment(topic, id, replicas), topic, ofPartition(id, func(p *metadata.Partition) bool {
		return len(p.Replicas) >= len(replicas) && slices.Equal(p.Replicas[:len(replicas)], replicas)
	}))
}

// reassignment returns a request to move a partition, or to cancel its move if replicas is nil.
func reassignment(topic string, id int32, replicas []int32) kmsg.Request {
	r := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	r.TimeoutMillis = 1000
	r.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: id, Replicas: replicas}},
	}}
	return r
}

func ofPartition(id int32, shows func(*metadata.Partition) bool) func(*metadata.Topic) bool {
	return func(t *metadata.Topic) bool { return int(id) < len(t.Partitions) && shows(&t.Partitions[id]) }
}

// harmInternalTopic asks for a change that would lose groups or transactions.
func (h *chore) harmInternalTopic() {
	random := h.c.s.Random
	t, ok := h.c.newest.Topic([]string{metadata.OffsetsTopic, metadata.TransactionsTopic}[random.IntN(2)])
	if !ok {
		return
	}
	requests := []kmsg.Request{
		growth(t.Name, len(t.Partitions)+1),
		h.alteration(t, "cleanup.policy", "delete"),
		&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 1000, TopicNames: []string{t.Name}},
	}
	r := requests[random.IntN(len(requests))]
	if h.client.send(h.client.anyNode(), r) == nil {
		h.c.Fail("I16: %s was accepted for %s, which loses groups or transactions", kmsg.NameForKey(r.Key()), t.Name)
	}
}
