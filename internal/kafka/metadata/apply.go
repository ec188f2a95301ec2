package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/scram"
)

// Apply applies the log entry with the given offset and epoch, and returns the new image and the delta. offset must
// not decrease. Errors wrap [ErrInconsistent] or [ErrVersion]. A node that can't apply a committed entry must stop,
// because the other nodes may have applied it.
func (i *Image) Apply(offset int64, epoch int32, changes []Change) (*Image, *Delta, error) {
	if offset < i.offset {
		return nil, nil, fmt.Errorf("%w: entry at offset %d applied after offset %d", ErrInconsistent, offset, i.offset)
	}
	a := newApplier(i, offset, epoch)
	for n, c := range changes {
		if err := c.apply(a); err != nil {
			return nil, nil, fmt.Errorf("entry at offset %d: change %d of %d, %s: %w", offset, n+1, len(changes), c.kind(), err)
		}
	}
	if err := a.applyProtections(); err != nil {
		return nil, nil, fmt.Errorf("entry at offset %d: %w", offset, err)
	}
	return a.finish()
}

// applier builds the next image, copying each topic or map on first write.
type applier struct {
	old, next *Image
	names     edit[string, *Topic]
	ids       edit[UUID, *Topic]
	// touched lists the IDs of the changed topics, in the order of their first change, and isTouched has the same IDs. Such a topic
	// belongs to next alone, so it is safe to modify.
	touched     []UUID
	isTouched   map[UUID]bool
	acls        map[ACL]bool // true to add, false to remove
	quotas      edit[QuotaEntity, Rates]
	credentials edit[credentialKey, scram.Credential]
	groups      edit[string, map[string]string]
	protections []*ConfigChange // see [TopicConfigChange]
}

func newApplier(i *Image, offset int64, epoch int32) *applier {
	next := new(*i)
	next.offset = offset
	next.epoch = epoch
	next.sorted = new(sortedTopics)
	a := &applier{old: i, next: next, isTouched: map[UUID]bool{}}
	a.names.of = &next.byName
	a.ids.of = &next.byID
	a.quotas.of = &next.quotas.entities
	a.credentials.of = &next.credentials
	a.groups.of = &next.groupConfigs
	return a
}

func (c *ControllerChange) apply(a *applier) error {
	a.next.controllerID = c.ID
	a.next.controllerEpoch = c.Epoch
	return nil
}

func (c *ProducerIDsChange) apply(a *applier) error {
	if c.Next < a.next.nextProducerID {
		return fmt.Errorf("%w: next producer id %d is below %d", ErrInconsistent, c.Next, a.next.nextProducerID)
	}
	a.next.nextProducerID = c.Next
	return nil
}

func (c *ClusterChange) apply(a *applier) error {
	if c.ID == "" || (a.next.clusterID != "" && a.next.clusterID != c.ID) {
		return fmt.Errorf("%w: cluster id %.40q differs from %q", ErrInconsistent, c.ID, a.next.clusterID)
	}
	a.next.clusterID = c.ID
	a.next.generation = c.Generation
	a.next.nextBrokerEpoch = max(a.next.nextBrokerEpoch, c.NextBrokerEpoch)
	return nil
}

func (c *BrokerChange) apply(a *applier) error {
	if c.ID < 0 {
		return fmt.Errorf("%w: negative broker id %d", ErrInconsistent, c.ID)
	}
	b := c.Broker
	b.LogsEpoch = c.Epoch
	if was, known := a.next.Broker(c.ID); known && c.Fenced && was.Directory == c.Directory {
		b.LogsEpoch = was.LogsEpoch
	}
	a.setBroker(b)
	a.next.nextBrokerEpoch = max(a.next.nextBrokerEpoch, c.Epoch+1)
	return nil
}

func (a *applier) setBroker(b Broker) {
	brokers := slices.Clone(a.next.brokers)
	n, ok := slices.BinarySearchFunc(brokers, b.ID, func(x Broker, id int32) int { return int(x.ID) - int(id) })
	if ok {
		brokers[n] = b
	} else {
		brokers = slices.Insert(brokers, n, b)
	}
	a.next.brokers = brokers
}

func (c *BrokerRemovedChange) apply(a *applier) error {
	if _, ok := a.next.Broker(c.ID); !ok {
		return fmt.Errorf("%w: broker %d is not registered", ErrInconsistent, c.ID)
	}
	a.next.brokers = slices.DeleteFunc(slices.Clone(a.next.brokers), func(b Broker) bool { return b.ID == c.ID })
	return nil
}

func (c *BrokerFenceChange) apply(a *applier) error {
	b, ok := a.next.Broker(c.ID)
	if !ok || b.Epoch != c.Epoch {
		return fmt.Errorf("%w: broker %d with epoch %d is not registered", ErrInconsistent, c.ID, c.Epoch)
	}
	changed := *b
	changed.Fenced = c.Fenced
	changed.ControlledShutdown = c.ControlledShutdown
	if !c.Fenced {
		changed.LogsEpoch = c.Epoch
	}
	a.setBroker(changed)
	return nil
}

func (c *FeatureChange) apply(a *applier) error {
	a.next.features = copyWith(a.next.features, c.Name, c.Level, c.Level != 0)
	return nil
}

func (a *applier) lookup(id UUID) (*Topic, bool) { return a.next.byID.get(id) }

// put adds t to the next image, indexed by name and by ID.
func (a *applier) put(t *Topic) {
	a.names.set(t.Name, t)
	a.ids.set(t.ID, t)
	a.touch(t.ID)
}

func (a *applier) touch(id UUID) {
	if !a.isTouched[id] {
		a.isTouched[id] = true
		a.touched = append(a.touched, id)
	}
}

// own returns a mutable version of a topic, copying it if necessary.
func (a *applier) own(id UUID) (*Topic, error) {
	t, ok := a.lookup(id)
	if !ok {
		return nil, fmt.Errorf("%w: no topic with id %s", ErrInconsistent, id)
	}
	if !a.isTouched[id] {
		copied := *t
		copied.Partitions = slices.Clone(t.Partitions)
		t = &copied
		a.put(t)
	}
	return t, nil
}

func (c *TopicChange) apply(a *applier) error {
	if err := ValidateTopicName(c.Name); err != nil {
		return fmt.Errorf("%w: %w", ErrInconsistent, err)
	}
	if _, ok := a.next.Topic(c.Name); ok {
		return fmt.Errorf("%w: topic %q exists", ErrInconsistent, c.Name)
	}
	if _, ok := a.lookup(c.ID); ok || c.ID.IsZero() {
		return fmt.Errorf("%w: topic %q: id %s exists or is zero", ErrInconsistent, c.Name, c.ID)
	}
	a.put(&Topic{Name: c.Name, ID: c.ID})
	return nil
}

func (c *TopicRemovedChange) apply(a *applier) error {
	t, ok := a.lookup(c.ID)
	if !ok {
		return fmt.Errorf("%w: no topic with id %s", ErrInconsistent, c.ID)
	}
	a.touch(c.ID)
	a.names.remove(t.Name)
	a.ids.remove(t.ID)
	a.next.partitions -= len(t.Partitions)
	return nil
}

func (c *PartitionChange) apply(a *applier) error {
	t, err := a.own(c.Topic)
	if err != nil {
		return err
	}
	if len(c.Replicas) == 0 {
		return fmt.Errorf("%w: %s-%d has no replicas", ErrInconsistent, t.Name, c.ID)
	}
	p := c.Partition
	switch n := int(c.ID); {
	case n == len(t.Partitions):
		t.Partitions = append(t.Partitions, p)
		a.next.partitions++
	case n >= 0 && n < len(t.Partitions):
		if was := &t.Partitions[n]; p.LeaderEpoch < was.LeaderEpoch || p.PartitionEpoch < was.PartitionEpoch {
			return fmt.Errorf("%w: %s-%d: leader epoch %d and partition epoch %d are lower than %d and %d", ErrInconsistent,
				t.Name, n, p.LeaderEpoch, p.PartitionEpoch, was.LeaderEpoch, was.PartitionEpoch)
		}
		t.Partitions[n] = p
	default:
		return fmt.Errorf("%w: partition %d of topic %q, which has %d partitions", ErrInconsistent, n, t.Name, len(t.Partitions))
	}
	return nil
}

func (c *ConfigChange) apply(a *applier) error {
	switch c.Resource {
	case TopicResource:
		named, ok := a.next.Topic(c.Name)
		if !ok {
			return fmt.Errorf("%w: no topic %q", ErrInconsistent, c.Name)
		}
		t, err := a.own(named.ID)
		if err != nil {
			return err
		}
		t.Config = c.appliedTo(t.Config)
	case GroupResource:
		if c.Key == ProtectedKey {
			a.protections = append(a.protections, c)
		} else {
			a.setGroupConfig(c)
		}
	case BrokerResource:
		id := int64(-1)
		if c.Name != "" {
			var err error
			if id, err = strconv.ParseInt(c.Name, 10, 32); err != nil || id < 0 {
				return fmt.Errorf("%w: invalid broker id %.40q", ErrInconsistent, c.Name)
			}
		}
		config := c.appliedTo(a.next.brokerConfigs[int32(id)])
		a.next.brokerConfigs = copyWith(a.next.brokerConfigs, int32(id), config, len(config) > 0)
	default:
		return fmt.Errorf("%w: configuration of resource %.40q", ErrVersion, c.Resource)
	}
	return nil
}

// appliedTo returns a copy of config with the change.
func (c *ConfigChange) appliedTo(config map[string]string) map[string]string {
	return copyWith(config, c.Key, *cmp.Or(c.Value, new("")), c.Value != nil)
}

// copyWith returns a copy of m in which key has the value if isSet is true, and is absent otherwise.
func copyWith[K comparable, V any](m map[K]V, key K, value V, isSet bool) map[K]V {
	copied := map[K]V{}
	maps.Copy(copied, m)
	if isSet {
		copied[key] = value
	} else {
		delete(copied, key)
	}
	return copied
}

func (a *applier) finish() (*Image, *Delta, error) {
	if a.acls != nil {
		a.next.acls = a.old.acls.with(a.acls)
	}
	delta := &Delta{Offset: a.next.offset}
	for _, id := range a.touched {
		before, _ := a.old.TopicByID(id)
		after, _ := a.next.TopicByID(id)
		delta.topic(before, after)
	}
	delta.brokers(a.old, a.next)
	return a.next, delta, nil
}
