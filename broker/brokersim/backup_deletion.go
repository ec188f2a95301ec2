package brokersim

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

const packFolder = "packs/"

// storedRecord identifies a record in a pack, which doesn't say to which partition its batches belong.
type storedRecord struct {
	offset, timestamp, producer int64
	key, value                  string
}

// checkDeletedRecordsLeave checks that the records which no replica has any more leave a healed cluster's bucket by the
// documented deadline, and that the controller then has no alert about them (I15).
func (c *Cluster) checkDeletedRecordsLeave() {
	b := c.backup
	deadline := 2*b.retention + 15*b.interval
	end := c.s.now + deadline
	deleted := c.recordsInPacks()
	for _, n := range c.nodes {
		if n.process != nil && n.Replicas != nil {
			n.Replicas.Each(func(r *replica.Replica) { c.eachRecordIn(r.Log(), func(x storedRecord) { delete(deleted, x) }) })
		}
	}
	for !c.wrong() {
		c.s.Sleep(min(b.retention/2, end-c.s.now))
		problem := c.deletionProblem(deleted)
		if problem == "" {
			return
		}
		if c.s.now >= end {
			c.Fail("I15: %v after the backup became current, %s", deadline, problem)
		}
	}
}

// deletionProblem describes a deleted record that is still in the bucket, or an alert about one. Otherwise it returns "".
func (c *Cluster) deletionProblem(deleted map[storedRecord]string) (problem string) {
	for x, pack := range c.recordsInPacks() {
		if deleted[x] != "" { // max makes the choice independent of the map's order
			problem = max(problem, fmt.Sprintf("%s still has the deleted record %.20q=%.20q at offset %d", pack, x.key, x.value, x.offset))
		}
	}
	if n := c.activeController(); problem == "" && n != nil && n.Backup.Status().IsErasureOverdue(c.s.Time()) {
		return fmt.Sprintf("node %d still reports that deleted records or erased keys are overdue", n.id)
	}
	return problem
}

// recordsInPacks returns the records in the bucket's packs, each with the name of a pack that holds it.
func (c *Cluster) recordsInPacks() map[storedRecord]string {
	found := map[storedRecord]string{}
	for _, name := range sortedKeys(c.backup.objects) {
		if strings.HasPrefix(name, packFolder) {
			eachStoredRecord(c.backup.objects[name], func(x storedRecord) { found[x] = name })
		}
	}
	return found
}

func (c *Cluster) eachRecordIn(log *storage.Log, visit func(storedRecord)) {
	start := log.StartOffset()
	for offset := start; offset < log.EndOffset(); {
		data, err := log.Read(nil, offset, log.EndOffset(), 1<<20, true)
		if err != nil || len(data) == 0 {
			c.Fail("I15: %s has nothing to read at %d: %v", log.Dir(), offset, err)
			return
		}
		offset = eachStoredRecord(data, func(x storedRecord) {
			if x.offset >= start {
				visit(x)
			}
		})
	}
}

// eachStoredRecord visits the records in a sequence of batches, and returns the offset after the last batch. It stops at
// damage, which the upload of a log that was truncated meanwhile can have.
func eachStoredRecord(data []byte, visit func(storedRecord)) (next int64) {
	for len(data) > 0 {
		b, rest, err := record.Parse(data)
		if err != nil || b.Validate() != nil {
			break
		}
		_ = b.Iterate(func(r *record.Record) error { // the batch is valid
			visit(storedRecord{offset: r.Offset, timestamp: r.Timestamp, producer: b.ProducerID(), key: string(r.Key), value: string(r.Value)})
			return nil
		})
		next = b.NextOffset()
		data = rest
	}
	return next
}
