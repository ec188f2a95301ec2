package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/pause"
)

// Topic is the metadata of a topic.
type Topic struct {
	Name string
	// ID is zero if the brokers don't support topic IDs.
	ID [16]byte
	// Internal topics belong to the cluster.
	Internal bool
	// Partitions are ordered by number and start at 0.
	Partitions []PartitionState
}

// All returns the topic's partitions in order.
func (t *Topic) All() []Partition {
	return PartitionRange(t.Name, 0, int32(len(t.Partitions)))
}

// Has reports whether the topic has a partition. A nil topic has none.
func (t *Topic) Has(partition int32) bool {
	return t != nil && partition >= 0 && int(partition) < len(t.Partitions)
}

// PartitionState is the metadata of a partition.
type PartitionState struct {
	// Leader is the leader's broker ID, or -1 if there is no leader.
	Leader int32
	// LeaderEpoch is -1 if it is unknown.
	LeaderEpoch int32
	// Replicas lists the brokers that store the partition, and ISR lists the ones that are in sync.
	Replicas, ISR []int32
}

// metadataCache contains the last known metadata of the topics in use.
type metadataCache struct {
	mu     sync.RWMutex
	topics map[string]*Topic
	// ids maps each topic name to its latest ID, and names maps every ID ever seen to its name. Deleted topics are kept,
	// because in-flight or retried requests may still use their IDs.
	ids   map[string][16]byte
	names map[[16]byte]string
	// addresses holds each broker's last known HOST:PORT.
	addresses map[int32]string
}

// Topics returns metadata for the named topics, or for all topics if no names are given. Unknown topics are omitted.
func (c *Client) Topics(ctx context.Context, names ...string) (map[string]*Topic, error) {
	return c.patience().get(ctx, func() (map[string]*Topic, error) { return c.sharedTopics(ctx, names) })
}

// FindTopics is like [Client.Topics], but an empty list means no topics instead of all. It then sends no request.
func (c *Client) FindTopics(ctx context.Context, names []string) (map[string]*Topic, error) {
	if len(names) == 0 {
		return nil, nil
	}
	return c.Topics(ctx, names...)
}

// Topic returns one topic's metadata, or [ErrUnknownTopic].
func (c *Client) Topic(ctx context.Context, name string) (*Topic, error) {
	topics, err := c.Topics(ctx, name)
	if err == nil && topics[name] == nil {
		return nil, ErrUnknownTopic
	}
	return topics[name], err
}

// TopicNames returns the sorted names of all topics that the client may describe. Unlike [Client.Topics], it doesn't
// cache their metadata.
func (c *Client) TopicNames(ctx context.Context) ([]string, error) {
	return c.patience().get(ctx, func() ([]string, error) {
		topics, _, err := metadataOf(ctx, c.kgo, false, nil)
		return slices.Sorted(maps.Keys(topics)), c.closedOr(err)
	})
}

// PartitionRange returns a topic's partitions with the numbers [first, end).
func PartitionRange(topic string, first, end int32) (partitions []Partition) {
	for number := first; number < end; number++ {
		partitions = append(partitions, Partition{topic, number})
	}
	return partitions
}

// Partitions returns all partitions of the named topics in order, or [ErrUnknownTopic].
func (c *Client) Partitions(ctx context.Context, names ...string) (all []Partition, err error) {
	topics, err := c.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if topics[name] == nil {
			return nil, fmt.Errorf("topic %q: %w", name, ErrUnknownTopic)
		}
		all = append(all, topics[name].All()...)
	}
	return all, nil
}

// ClusterID returns the cluster's ID, or "" if it has none.
func (c *Client) ClusterID(ctx context.Context) (string, error) {
	resp, err := c.patience().get(ctx, func() (*kmsg.MetadataResponse, error) { return brokersRequest().RequestWith(ctx, c) })
	if err != nil {
		return "", fmt.Errorf("client: look up the cluster ID: %w", err)
	}
	return textOf(resp.ClusterID), nil
}

// brokersRequest returns a Metadata request for no topics.
func brokersRequest() *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
}

// topicsRequest returns a Metadata request for the named topics, or for all topics if there are no names.
func topicsRequest(names []string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// autoCreatePoll is AutoCreateTopic's polling interval.
const autoCreatePoll = 50 * time.Millisecond

// AutoCreateTopic returns a topic's metadata, asking the cluster to create the topic if necessary. If
// auto.create.topics.enable is off, brokers silently ignore that request, so AutoCreateTopic waits until ctx is done
// and returns [ErrUnknownTopic].
func (c *Client) AutoCreateTopic(ctx context.Context, name string) (*Topic, error) {
	for range pause.Every(ctx, autoCreatePoll) {
		topics, err := c.topics(ctx, true, []string{name})
		if err != nil && ctx.Err() == nil {
			return nil, err
		}
		if t, ok := topics[name]; ok {
			return t, nil
		}
	}
	return nil, fmt.Errorf("client: topic %q: %w, and the cluster did not create it: create it first or set auto.create.topics.enable", name, ErrUnknownTopic)
}

// sharedTopics looks up topic metadata, sharing one request among concurrent callers. Producers and fetchers bypass
// it, so that their search for a new leader never waits on someone else's request to a hung broker.
func (c *Client) sharedTopics(ctx context.Context, names []string) (map[string]*Topic, error) {
	return c.lookups.fresh(ctx, strings.Join(names, ","), func() (map[string]*Topic, error) { return c.topics(ctx, false, names) })
}

func (c *Client) topics(ctx context.Context, create bool, names []string) (map[string]*Topic, error) {
	return c.topicsFrom(ctx, c.kgo, create, names)
}

func (c *Client) topicsFrom(ctx context.Context, asked kmsg.Requestor, create bool, names []string) (map[string]*Topic, error) {
	topics, brokers, err := metadataOf(ctx, asked, create, names)
	if err != nil {
		return nil, c.closedOr(err)
	}
	if name := c.metadata.outdated(topics); name != "" {
		return nil, fmt.Errorf("client: metadata of topic %q: a broker still has the id of a deleted topic", name)
	}
	c.metadata.store(names, topics, brokers)
	return topics, nil
}

// metadataOf requests the metadata of topics, and the addresses of the brokers.
func metadataOf(ctx context.Context, asked kmsg.Requestor, create bool, names []string) (map[string]*Topic, map[int32]string, error) {
	req := topicsRequest(names)
	req.AllowAutoTopicCreation = create
	resp, err := req.RequestWith(ctx, asked)
	if err != nil {
		return nil, nil, fmt.Errorf("client: metadata: %w", err)
	}
	topics := make(map[string]*Topic, len(resp.Topics))
	for i := range resp.Topics {
		rt := &resp.Topics[i]
		if rt.Topic == nil {
			continue
		}
		if err := codeError(rt.ErrorCode); err != nil {
			if staleMetadata(rt.ErrorCode) {
				continue // omit the topic: the broker doesn't know it, at least not yet
			}
			return nil, nil, fmt.Errorf("client: metadata of topic %q: %w", *rt.Topic, err)
		}
		topics[*rt.Topic] = topicOf(rt)
	}
	brokers := make(map[int32]string, len(resp.Brokers))
	for _, b := range resp.Brokers {
		brokers[b.NodeID] = hostPort(b.Host, b.Port)
	}
	return topics, brokers, nil
}

func topicOf(rt *kmsg.MetadataResponseTopic) *Topic {
	t := &Topic{Name: *rt.Topic, ID: rt.TopicID, Internal: rt.IsInternal}
	sort.Slice(rt.Partitions, func(i, j int) bool { return rt.Partitions[i].Partition < rt.Partitions[j].Partition })
	for i := range rt.Partitions {
		p := &rt.Partitions[i]
		t.Partitions = append(t.Partitions, PartitionState{
			Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR,
		})
	}
	return t
}

// outdated returns the name of a topic for which another broker has reported a newer ID, or "".
func (m *metadataCache) outdated(topics map[string]*Topic) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for name, t := range topics {
		if _, seen := m.names[t.ID]; seen && m.ids[name] != t.ID {
			return name
		}
	}
	return ""
}

func (m *metadataCache) store(asked []string, topics map[string]*Topic, brokers map[int32]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ids == nil {
		m.topics = make(map[string]*Topic)
		m.addresses = make(map[int32]string)
		m.ids = make(map[string][16]byte)
		m.names = make(map[[16]byte]string)
	}
	maps.Copy(m.addresses, brokers)
	for _, name := range asked {
		delete(m.topics, name)
	}
	for name, t := range topics {
		m.topics[name] = t
		if _, seen := m.names[t.ID]; !seen && t.ID != [16]byte{} {
			m.ids[name] = t.ID
			m.names[t.ID] = name
		}
	}
}

// address returns the last known HOST:PORT of a broker, or "".
func (m *metadataCache) address(broker int32) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.addresses[broker]
}

// allAddresses returns the last known HOST:PORT of every broker.
func (m *metadataCache) allAddresses() []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Collect(maps.Values(m.addresses))
}

// topic returns the last known metadata of a topic, or nil.
func (m *metadataCache) topic(name string) *Topic {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.topics[name]
}

// name returns the name of a topic in a response. Newer response versions carry only the topic ID.
func (m *metadataCache) name(topic string, id [16]byte) string {
	if topic != "" {
		return topic
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.names[id]
}

// idOf returns a topic's ID, or zero if the brokers don't support topic IDs.
func (c *Client) idOf(ctx context.Context, name string) ([16]byte, error) {
	t := c.metadata.topic(name)
	if t == nil {
		topics, err := c.Topics(ctx, name)
		t = topics[name]
		if err != nil || t == nil {
			return [16]byte{}, err
		}
	}
	return t.ID, nil
}
