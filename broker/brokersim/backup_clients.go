package brokersim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// These topics exist only in clusters that are backed up.
const (
	// Each record in relayTopic names the record whose acknowledgement caused it.
	relayTopic      = "relay"
	relayPartitions = 3
	// Retention removes the older records of trimmedTopic all the time.
	trimmedTopic = "trimmed"
	// vaultTopic has the records and settings of a vault in package personal.
	vaultTopic = "vault"
)

var (
	trimmedPartition = TopicPartition{trimmedTopic, 0}
	vaultPartition   = TopicPartition{vaultTopic, 0}
)

// timeline records when things happened in a cluster, so that the checks can tell what belongs in a cut.
type timeline struct {
	acknowledgements map[partitionID][]acknowledgement
	// trimmed holds the values of trimmedTopic by offset. There is one writer, so even uncommitted records are known.
	trimmed []string
	// keys holds the vault's keys by person, including the erased ones.
	keys map[string]*write
	// backedUp is the time of the newest cut that the operator has seen in the bucket.
	backedUp time.Duration
	// cutting rings shortly before a cut.
	cutting *Bell
}

// partitionID tells a partition from that of a deleted topic with the same name.
type partitionID struct {
	topic     metadata.UUID
	partition int32
}

// acknowledgement is a leader's answer to a producer.
type acknowledgement struct {
	at     time.Duration
	offset int64 // of the batch's first record
	epoch  int32
	// mayBeLost is true if a new leader may lack the batch. That applies to acks=1, and to the scratch topics, which the
	// faults don't protect.
	mayBeLost bool
}

func (h *timeline) acknowledged(id partitionID, a acknowledgement) {
	h.acknowledgements[id] = append(h.acknowledgements[id], a)
}

// write is a change that a client has tried to make.
type write struct {
	sent, ackedAt time.Duration
	acked         bool
}

func (w *write) acknowledge(now time.Duration) {
	w.acked = true
	w.ackedAt = now
}

func (w *write) ackedBefore(t time.Duration) bool { return w.acked && w.ackedAt < t }

// erasure is the erasure of a person from the vault.
type erasure struct {
	write
	person string
	in     *timeline
}

func (e *erasure) isBackedUp() bool { return e.ackedBefore(e.in.backedUp) }

func (x *Client) makeBackupTopics() {
	minISR := x.c.minISR
	x.makeTopic(relayTopic, relayPartitions, minISR, "LogAppendTime")
	x.create(creation(trimmedTopic, 1, minISR, [][2]string{{"message.timestamp.type", "LogAppendTime"}, {"segment.bytes", "1024"},
		{"retention.bytes", "4000"}, {"retention.ms", "-1"}}...))
	x.create(creation(vaultTopic, 1, minISR, [][2]string{{"message.timestamp.type", "LogAppendTime"}, {"segment.bytes", "1024"},
		{"cleanup.policy", "compact"}, {"max.compaction.lag.ms", "2000"}, {"delete.retention.ms", "200"}}...))
}

// startBackupClients starts the writers of this file's topics, and the rehearsals.
func (c *Cluster) startBackupClients() {
	for _, write := range []func(*orderedWriter){c.fillTrimmed, c.useVault} {
		w := &orderedWriter{producer: &producer{client: c.NewClient(), moved: true}}
		c.producers = append(c.producers, w.producer)
		c.outside.Go(func() {
			w.begin()
			write(w)
		})
	}
	c.outside.Go(c.NewClient().relay)
	c.outside.Go(c.rehearse)
}

// relayFormat is the value of a record in relayTopic: the partition, offset and leader epoch of its cause.
const relayFormat = "%d %d %d"

// relay writes a record as soon as the previous one has been acknowledged, to another partition, and mostly with
// acks=1. That is the fastest way for an effect to follow its cause. To save time, it only writes around cuts.
func (x *Client) relay() {
	c := x.c
	cause := ""
	for partition := int32(0); !c.healed; {
		c.timeline.cutting.Wait()
		for end := c.s.now + 20*time.Millisecond; c.s.now < end && !c.healed; {
			partition = (partition + 1 + c.s.Random.Int32N(relayPartitions-1)) % relayPartitions
			tp := TopicPartition{relayTopic, partition}
			b := record.NewBuilder(record.CodecNone)
			b.Append(c.s.Time().UnixMilli(), nil, []byte(cause), nil)
			x.leaderOnly = c.s.Chance(800)
			offset, err := x.append(tp, 11, nil, b.Build(nil))
			if err != nil {
				break
			}
			for _, a := range slices.Backward(c.timeline.acknowledgements[partitionID{x.ids[relayTopic], partition}]) {
				if a.offset == offset {
					cause = fmt.Sprintf(relayFormat, partition, offset, a.epoch)
					break
				}
			}
		}
	}
}

// orderedWriter is an idempotent producer that writes to one partition.
type orderedWriter struct {
	*producer
	sequence int32
}

func (w *orderedWriter) rest() { w.client.c.table.rest(&w.busy) }

// write repeats a record until it is acknowledged.
func (w *orderedWriter) write(tp TopicPartition, key, value []byte, headers ...record.Header) {
	s := w.client.c.s
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(w.id, 0, w.sequence)
	b.Append(s.Time().UnixMilli(), key, value, headers)
	w.sequence++
	for batch := b.Build(nil); ; s.Sleep(20 * time.Millisecond) {
		_, err := w.client.append(tp, 11, nil, batch)
		if err == nil {
			return
		}
		w.state = fmt.Sprintf("%v: %v", tp, err)
	}
}

func (c *Cluster) fillTrimmed(w *orderedWriter) {
	for {
		w.rest()
		value := fmt.Sprint(c.s.now, strings.Repeat(" ", c.s.Random.IntN(200)))
		c.timeline.trimmed = append(c.timeline.trimmed, value)
		w.write(trimmedPartition, nil, []byte(value))
	}
}

// secretPrefix appears only in the vault's keys.
const secretPrefix = "the secret of "

func secretOf(person string) []byte { return []byte(secretPrefix + person + ".") }

// useVault creates keys and erases people.
func (c *Cluster) useVault(w *orderedWriter) {
	h := c.timeline
	people := sortedKeys(h.keys) // those who haven't been erased
	for {
		w.rest()
		w.rest()
		if len(people) == 0 || c.s.Chance(600) {
			person := fmt.Sprint("person ", c.s.now)
			key := &write{sent: c.s.now}
			h.keys[person] = key
			w.write(vaultPartition, []byte(entityinfo.KeyOfSecret(entityinfo.VaultKey, "0", person)), secretOf(person), record.Header{Key: entityinfo.HeaderSecret})
			key.acknowledge(c.s.now)
			people = append(people, person)
			continue
		}
		n := c.s.Random.IntN(len(people))
		e := &erasure{write: write{sent: c.s.now}, person: people[n], in: h}
		people = slices.Delete(people, n, n+1)
		c.backup.erasures = append(c.backup.erasures, e)
		w.write(vaultPartition, []byte(entityinfo.VaultErased+e.person), []byte("true"))
		e.acknowledge(c.s.now)
		c.stats.PeopleErased++
		w.write(vaultPartition, []byte(entityinfo.KeyOfSecret(entityinfo.VaultKey, "0", e.person)), nil)
	}
}
