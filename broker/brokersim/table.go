package brokersim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// tableTopic is a compacted topic. Its tombstones and markers are removed so quickly that a node that goes down
// usually misses some.
const tableTopic = "table"

var (
	tablePartition = TopicPartition{tableTopic, 0}
	tableConfig    = [][2]string{{"cleanup.policy", "compact"}, {"segment.bytes", "1024"}, {"delete.retention.ms", "200"}, {"min.cleanable.dirty.ratio", "0.01"}}
)

// table checks I12: each replica of tableTopic has the last committed value of each key, and no other key.
type table struct {
	c *Cluster
	// possible lists the values that each key may have, where "" means absent. A key has several possible values after a
	// commit with an unknown outcome. Unlisted keys must be absent.
	possible map[string][]string
	// changes lists the changes that the writers have tried to commit.
	changes []*tableChange
}

type tableChange struct {
	write
	key, value string
}

// trying notes a change that is about to be committed.
func (t *table) trying(key, value string) *tableChange {
	change := &tableChange{write: write{sent: t.c.s.now}, key: key, value: value}
	t.changes = append(t.changes, change)
	return change
}

// between returns a table with the values that each key could have at some time between from and to.
func (t *table) between(from, to time.Duration) *table {
	then := &table{possible: map[string][]string{}}
	for _, change := range t.changes {
		if change.ackedBefore(from) {
			then.possible[change.key] = []string{change.value}
		} else if change.sent <= to {
			then.possible[change.key] = append(then.values(change.key), change.value)
		}
	}
	return then
}

// keysOf returns a writer's keys. They differ from those of the writer in a cluster that was lost.
func (t *table) keysOf(writer string) tableKeys {
	return tableKeys{table: t, prefix: strings.Repeat("new ", t.c.losses) + writer}
}

// tableKeys generates one writer's keys. Deleted keys are never reused, so a later write can't hide a key that
// wrongly reappears.
type tableKeys struct {
	table  *table
	prefix string
	oldest int
}

// draw returns a random change. It either deletes the oldest key, indicated by an empty value, or updates a live key.
func (k *tableKeys) draw() (key, value string) {
	s := k.table.c.s
	if s.Random.IntN(3) == 0 {
		return fmt.Sprint(k.prefix, k.oldest), ""
	}
	return fmt.Sprint(k.prefix, k.oldest+s.Random.IntN(8)), fmt.Sprint(s.now, strings.Repeat(" ", s.Random.IntN(400)))
}

// changed notes a committed change.
func (k *tableKeys) changed(key, value string) {
	k.table.c.stats.TableChanges++
	k.table.possible[key] = []string{value}
	if value == "" {
		delete(k.table.possible, key)
		k.oldest++
	}
}

// mayHaveChanged notes a change whose commit got no response.
func (k *tableKeys) mayHaveChanged(key, value string) {
	k.table.possible[key] = append(k.table.values(key), value)
}

func (t *table) values(key string) []string {
	if values, ok := t.possible[key]; ok {
		return values
	}
	return []string{""}
}

// batch returns a batch with one change.
func (t *table) batch(b *record.Builder, key, value string) []byte {
	var bytes []byte
	if value != "" {
		bytes = []byte(value)
	}
	b.Append(t.c.s.Time().UnixMilli(), []byte(key), bytes, nil)
	return b.Build(nil)
}

// startTable starts an idempotent and a transactional writer.
func (c *Cluster) startTable() {
	c.table = &table{c: c, possible: map[string][]string{}}
	p := &producer{client: c.NewClient(), moved: true} // moved exempts it from the progress check, since it stops when the faults end
	t := &transactor{client: c.NewClient(), second: true}
	c.producers = append(c.producers, p)
	c.transactors = append(c.transactors, t)
	c.outside.Go(func() { c.table.write(p) })
	c.outside.Go(func() { c.table.transact(t) })
}

// rest pauses between changes. Once the faults have ended, it blocks forever.
func (t *table) rest(busy *bool) {
	*busy = false
	for t.c.s.Sleep(t.c.s.Between(time.Millisecond, 200*time.Millisecond)); t.c.healed; {
		t.c.s.Sleep(time.Minute)
	}
	*busy = true
}

// write changes keys without transactions. It repeats each batch until it is acknowledged.
func (t *table) write(p *producer) {
	keys := t.keysOf("plain")
	p.begin()
	for sequence := int32(0); ; sequence++ {
		t.rest(&p.busy)
		key, value := keys.draw()
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(p.id, 0, sequence)
		change := t.trying(key, value)
		for batch := t.batch(b, key, value); ; t.c.s.Sleep(20 * time.Millisecond) {
			_, err := p.client.append(tablePartition, 11, nil, batch)
			if err == nil {
				break
			}
			p.state = "the table: " + err.Error()
			if err == kerr.OutOfOrderSequenceNumber {
				t.c.Fail("I3: producer %d got the error %v for sequence %d of the table, but all earlier ones were acknowledged", p.id, err, sequence)
			}
		}
		change.acknowledge(t.c.s.now)
		keys.changed(key, value)
	}
}

// transact changes a key in each transaction. It aborts some.
func (t *table) transact(x *transactor) {
	keys := t.keysOf("transacted")
	x.begin()
	for {
		t.rest(&x.busy)
		x.current = &transaction{}
		x.began = t.c.s.now
		key, value := keys.draw()
		commit := !t.c.s.Chance(300)
		if !commit {
			key, value = fmt.Sprint("aborted at ", t.c.s.now), "aborted"
		}
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(x.producerID, x.epoch, 0) // each transaction has a new epoch, so its sequence starts at 0
		b.SetTransactional()
		batch := t.batch(b, key, value)
		err := x.until("the table", func() error {
			_, err := x.client.append(tablePartition, 12, &x.id, batch)
			return err
		})
		if err == nil {
			t.c.s.Sleep(t.c.s.Between(0, 100*time.Millisecond)) // pause, so that a fault can make a follower miss only the marker
			if commit {
				err = keys.commit(x, key, value)
			} else {
				err = x.end(false)
			}
		}
		if err != nil {
			x.over(err)
		}
	}
}

// commit commits a transaction that has made one change.
func (k *tableKeys) commit(x *transactor, key, value string) error {
	change := k.table.trying(key, value)
	if err := x.end(true); err != nil {
		k.mayHaveChanged(key, value)
		return err
	}
	change.acknowledge(k.table.c.s.now)
	k.changed(key, value)
	return nil
}

// check compares a replica with what the writers were told.
func (t *table) check(node int32, log *storage.Log) {
	rows, err := committedRows(log)
	if err != nil {
		t.c.Fail("I12: node %d cannot read the table: %v", node, err)
		return
	}
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(rows)), slices.Sorted(maps.Keys(t.possible))) {
		if !slices.Contains(t.values(key), rows[key]) {
			t.c.Fail("I12: key %q of the table is %.12q on node %d, but was committed as %.12q", key, rows[key], node, t.values(key))
			return
		}
	}
}

// committedRows returns the last committed value of each key of a log.
func committedRows(log *storage.Log) (map[string]string, error) {
	rows := map[string]string{}
	open := map[int64][]record.Batch{}
	for offset := log.StartOffset(); offset < log.EndOffset(); {
		data, err := log.Read(nil, offset, log.EndOffset(), 1, true)
		if err != nil {
			return nil, err
		}
		b, _, err := record.Parse(data)
		if err != nil {
			return nil, err
		}
		offset = b.NextOffset()
		committed := []record.Batch{b}
		id := b.ProducerID()
		if b.IsControl() {
			commit, _, _ := storage.ParseMarker(b)
			committed = open[id]
			if !commit {
				committed = nil
			}
			delete(open, id)
		} else if b.IsTransactional() {
			open[id] = append(open[id], b)
			committed = nil
		}
		for _, b := range committed {
			if err := b.Iterate(func(r *record.Record) error {
				rows[string(r.Key)] = string(r.Value)
				return nil
			}); err != nil {
				return nil, err
			}
		}
	}
	return rows, nil
}
