package handler

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
)

func startTable(t *testing.T) *replicated {
	c := startReplicated(t, longLag)
	c.create("table", 1, map[string]string{"cleanup.policy": "compact", "segment.bytes": "1024", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0.01",
		"min.insync.replicas": "1"})
	return c
}

func (n *replicatedNode) table() *replica.Replica {
	r, err := n.manager.Replica(idOf("table"), 0)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return r
}

// put appends a record, in a transaction of producer 7 if asked. A nil value deletes the key.
func (n *replicatedNode) put(key string, value []byte, transactional bool) {
	b := record.NewBuilder(record.CodecNone)
	if transactional {
		b.SetProducer(7, 0, 0)
		b.SetTransactional()
	}
	b.Append(time.Now().UnixMilli(), []byte(key), value, nil)
	n.appendToTable(b.Build(nil))
}

func (n *replicatedNode) appendToTable(batch []byte) {
	end := n.table().Log().EndOffset()
	n.table().Append(batch, -1, time.Time{}, 0, unheard{})
	await.True(n.c.t, "the commit of a batch", func() bool { return n.table().HighWatermark() > end })
}

// unheard ignores the result of an append.
type unheard struct{}

func (unheard) Appended(int, *kerr.Error, int64, int64, int64) {}

// compactTable compacts everything that was appended so far, until tombstones and markers are gone.
func (n *replicatedNode) compactTable() {
	for range 3 {
		for range 3 {
			n.put("filler", make([]byte, 600), false)
		}
		n.manager.Compact()
	}
}

// keys returns the keys that have a value in the log of the node, committed or not.
func (n *replicatedNode) keys() string {
	keys := map[string]bool{}
	for data := n.logBytes("table", 0); len(data) > 0; {
		b, rest, err := record.Parse(data)
		if err != nil {
			n.c.t.Fatal(err)
		}
		_ = b.Iterate(func(r *record.Record) error {
			delete(keys, string(r.Key))
			if r.Value != nil && !b.IsControl() {
				keys[string(r.Key)] = true
			}
			return nil
		})
		data = rest
	}
	return strings.Join(slices.Sorted(maps.Keys(keys)), " ")
}

func (c *replicated) awaitInSync(node int32) {
	await.True(c.t, fmt.Sprint("node ", node, " in sync"), func() bool { return slices.Contains(c.partition("table", 0).ISR, node) })
}

func TestFollowerThatMissedRemovalsCopiesAgain(t *testing.T) {
	for name, test := range map[string]struct {
		before, away func(leader *replicatedNode)
		recopies     int64
	}{
		"tombstone": {
			before:   func(n *replicatedNode) { n.put("deleted", []byte("v"), false) },
			away:     func(n *replicatedNode) { n.put("deleted", nil, false) },
			recopies: 1,
		},
		"marker": {
			before: func(n *replicatedNode) { n.put("aborted", []byte("v"), true) },
			away: func(n *replicatedNode) {
				// The new epoch frees the batch, which compaction keeps for its sequence number.
				n.appendToTable(storage.AppendMarker(nil, 7, 1, false, 0, time.Now().UnixMilli()))
			},
			recopies: 1,
		},
		"only replaced values": {
			before: func(n *replicatedNode) { n.put("deleted", nil, false) },
			away:   func(n *replicatedNode) { n.put("kept", []byte("w"), false) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startTable(t)
			defer c.stop()
			leader, absent := c.nodes[1], c.nodes[3]
			leader.put("kept", []byte("v"), false)
			test.before(leader)
			c.awaitInSync(3)
			await.True(t, "equal logs", func() bool { return c.equalLogs("table", 1) })
			absent.kill()
			c.lead("table", 1, 1, 2)
			test.away(leader)
			leader.compactTable()
			absent.start()
			c.awaitInSync(3)
			if keys, recopies := absent.keys(), absent.manager.Recopies(); keys != "filler kept" || recopies != test.recopies {
				t.Errorf("keys %q after %d new copies", keys, recopies)
			}
			if first, open := absent.table().Log().FirstUnstableOffset(absent.table().Log().EndOffset()); open {
				t.Errorf("a transaction is open since offset %d", first)
			}
		})
	}
}

// The leader has never removed a tombstone itself. It has only copied a log without one.
func TestCopiedLogKnowsOfRemovals(t *testing.T) {
	c := startTable(t)
	defer c.stop()
	c.nodes[1].put("deleted", []byte("v"), false)
	await.True(t, "equal logs", func() bool { return c.equalLogs("table", 1) })
	c.nodes[2].kill()
	c.nodes[3].kill()
	c.lead("table", 1, 1)
	c.nodes[1].put("deleted", nil, false)
	c.nodes[1].compactTable()
	c.nodes[2].start()
	c.awaitInSync(2)
	c.lead("table", 2, 1, 2)
	c.nodes[3].start()
	c.awaitInSync(3)
	if keys := c.nodes[3].keys(); keys != "filler" {
		t.Errorf("keys %q", keys)
	}
}
