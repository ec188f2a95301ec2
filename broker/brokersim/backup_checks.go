package brokersim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// restored is a point that the operator restores into plain logs, in order to compare it with what really happened (I15).
type restored struct {
	c      *Cluster // the running cluster
	point  *backup.Point
	origin recovery.Origin
	// source is the cluster that published the point. It may have been lost since.
	source *Cluster
	// The point must have everything that was acknowledged before cut, and nothing that was sent after published.
	cut, published time.Duration
	// erased lists the people whose erasure had reached the bucket when the restore began.
	erased []string

	logs map[TopicPartition]*restoredLog
	// rows holds the committed content of the table, and people lists the owners of the vault's keys.
	rows   map[string]string
	people []string
}

type restoredLog struct {
	start, end int64
	batches    []record.Batch
}

// each calls visit for the records from the log's start on, except for markers.
func (l *restoredLog) each(visit func(*record.Record)) {
	for _, b := range l.batches {
		_ = b.Iterate(func(r *record.Record) error { // the log has validated the batch
			if !b.IsControl() && r.Offset >= l.start {
				visit(r)
			}
			return nil
		})
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// choosePoint opens the point whose time choose returns.
func (c *Cluster) choosePoint(store backup.Store, choose func([]time.Time) time.Time) (*restored, error) {
	catalog, err := backup.OpenCatalog(store)
	if err != nil {
		return nil, err
	}
	newest, err := catalog.At(time.Time{})
	if err != nil {
		return nil, err
	}
	last := c.backup.publicationOf(newest)
	last.cluster.timeline.backedUp = max(last.cluster.timeline.backedUp, last.cutAt(newest.Time))

	r := &restored{c: c}
	for _, e := range c.backup.erasures {
		if e.isBackedUp() {
			r.erased = append(r.erased, e.person)
		}
	}
	requested := choose(catalog.Times())
	r.point, err = catalog.At(requested)
	if err != nil {
		return nil, err
	}
	p := c.backup.publicationOf(r.point)
	r.source = p.cluster
	r.cut = p.cutAt(r.point.Time)
	r.published = p.sent
	r.origin, err = recovery.NewOrigin(catalog, r.point, requested, c.s.Time())
	return r, err
}

func (r *restored) fail(format string, args ...any) {
	r.c.Fail("I15: point %d, cut at %v: %s", r.point.Manifest, r.cut, fmt.Sprintf(format, args...))
}

// restore downloads and checks the point. It returns an error if the point can't be read.
func (r *restored) restore() error {
	var err error
	r.logs, err = r.download(r.point, "")
	if err != nil {
		return err
	}
	for t, p := range r.point.Image.Partitions() {
		tp := TopicPartition{t.Name, p.ID}
		if r.source.keepsAllRecords(t.Name) {
			r.checkStart(tp, p.UncleanEpoch)
			r.checkHistory(tp)
		}
		r.checkAcknowledged(t, p)
		if _, exists := r.c.newest.TopicByID(t.ID); !exists && r.source == r.c {
			r.c.stats.DeletedTopicsRestored++
		}
	}
	r.checkRelay()
	r.checkTrimmed()
	r.checkVault()
	if err := errors.Join(r.checkGroupOffsets(), r.checkTransactions(), r.checkTable()); err != nil {
		return err
	}
	r.c.stats.PointsRestored++
	return nil
}

// download restores a point into new logs, and reads them.
func (r *restored) download(point *backup.Point, acceptedLoss string) (map[TopicPartition]*restoredLog, error) {
	env := storage.Env{FS: vfs.NewMem(), Now: r.c.s.Time, Go: r.c.outside.Go}
	var targets []backup.Target
	for t, p := range point.Image.Partitions() {
		log, err := storage.Open(env, fmt.Sprintf("%s-%d", t.Name, p.ID), storage.DefaultConfig())
		if err != nil {
			return nil, err
		}
		targets = append(targets, backup.Target{Topic: t.ID, Partition: p.ID, Log: log})
	}
	if _, err := point.Restore(targets, acceptedLoss, func(_, _ int64) {}); err != nil {
		return nil, fmt.Errorf("point %d: %w", point.Manifest, err)
	}
	logs := map[TopicPartition]*restoredLog{}
	for _, t := range targets {
		l := &restoredLog{start: t.Log.StartOffset(), end: t.Log.EndOffset()}
		logs[TopicPartition{t.Log.Topic(), t.Partition}] = l
		for offset := l.start; offset < l.end; {
			data, err := t.Log.Read(nil, offset, l.end, 1<<20, true)
			if err != nil || len(data) == 0 {
				return nil, fmt.Errorf("the restored log %s has nothing to read at %d: %w", t.Log.Dir(), offset, err)
			}
			for len(data) > 0 {
				var b record.Batch
				if b, data, err = record.Parse(data); err != nil {
					return nil, err
				}
				l.batches = append(l.batches, b)
				offset = b.NextOffset()
			}
		}
	}
	return logs, nil
}

// checkHistory checks a log that keeps all its records. It must have every batch that was committed before the cut.
// After those, it may have batches that a later leader replaced, as the disks could after a power failure.
func (r *restored) checkHistory(tp TopicPartition) {
	seen := r.source.checks.partition(tp)
	next := int64(0)
	diverged := false
	for _, b := range r.history(tp) {
		if b.BaseOffset() != next {
			r.fail("%v has no records from %d to %d", tp, next, b.BaseOffset())
			return
		}
		was, known := seen.committed[next]
		next = b.NextOffset()
		same := known && bytes.Equal(was.Batch, b)
		switch {
		case same && diverged:
			r.fail("%v mixes two histories: the committed batch at %d follows one that was replaced", tp, b.BaseOffset())
			return
		case !known || same || diverged:
		case was.at < r.cut || was.LeaderEpoch() == b.LeaderEpoch():
			r.fail("%v has %s at %d, but %s was committed at %v", tp, show(b), b.BaseOffset(), show(was.Batch), was.at)
			return
		default:
			diverged = true
			r.c.stats.UncommittedTailsRestored++
		}
	}
	if was, known := seen.committed[next]; known && was.at < r.cut {
		r.fail("%v ends at %d, but the next batch was committed at %v", tp, next, was.at)
	}
}

// checkAcknowledged checks that a log reaches every batch that was acknowledged before the cut.
func (r *restored) checkAcknowledged(t *metadata.Topic, p *metadata.Partition) {
	tp := TopicPartition{t.Name, p.ID}
	for _, a := range r.source.timeline.acknowledgements[partitionID{t.ID, p.ID}] {
		isExcused := a.mayBeLost && a.epoch != p.LeaderEpoch
		if a.at < r.cut && !isExcused && a.offset >= r.logs[tp].end {
			r.fail("%v ends at %d, but offset %d was acknowledged at %v", tp, r.logs[tp].end, a.offset, a.at)
			return
		}
	}
}

// checkRelay checks that no record in relayTopic lacks its cause, unless a change of the leader may have lost the cause.
func (r *restored) checkRelay() {
	topic, _ := r.point.Image.Topic(relayTopic)
	for partition := range int32(relayPartitions) {
		r.logs[TopicPartition{relayTopic, partition}].each(func(effect *record.Record) {
			var cause TopicPartition
			var offset int64
			var leaderEpoch int32
			_, err := fmt.Sscanf(string(effect.Value), relayFormat, &cause.Partition, &offset, &leaderEpoch)
			if err != nil || topic.Partitions[cause.Partition].LeaderEpoch != leaderEpoch { // the first record has no cause
				return
			}
			cause.Topic = relayTopic
			r.c.stats.CausesChecked++
			if offset >= r.logs[cause].end {
				r.fail("%s-%d has an effect at %d, but %v lacks its cause at %d", relayTopic, partition, effect.Offset, cause, offset)
			}
		})
	}
}

// checkTrimmed checks that trimmedTopic has exactly the records from its start to its end.
func (r *restored) checkTrimmed() {
	l := r.logs[trimmedPartition]
	var values []string
	l.each(func(x *record.Record) { values = append(values, string(x.Value)) })
	written := r.source.timeline.trimmed
	if l.end > int64(len(written)) || !slices.Equal(values, written[l.start:l.end]) {
		r.fail("the %d records of %v aren't those that were written from %d to %d", len(values), trimmedPartition, l.start, l.end)
	}
}

// checkVault checks that the vault has the keys of the cut, minus the erasures that have reached the bucket.
func (r *restored) checkVault() {
	has := map[string]bool{}
	marked := map[string]bool{}
	r.logs[vaultPartition].each(func(x *record.Record) {
		if person, ok := strings.CutPrefix(string(x.Key), entityinfo.VaultErased); ok {
			marked[person] = true
		} else if x.Value != nil {
			has[entityinfo.OwnerOfSecret(string(x.Key))] = true
		}
	})
	r.people = sortedKeys(has)
	keys := r.source.timeline.keys
	for _, person := range r.people {
		if key := keys[person]; key == nil || key.sent > r.published {
			r.fail("the vault has a key for %s, which it didn't have then", person)
			return
		}
	}
	for _, person := range r.erased {
		hadKey := keys[person] != nil && keys[person].ackedBefore(r.cut)
		if has[person] || (hadKey && !marked[person]) {
			r.fail("the vault doesn't reflect the erasure of %s, which has reached the bucket", person)
			return
		}
	}
	for _, person := range sortedKeys(keys) {
		isErasure := func(e *erasure) bool { return e.person == person }
		if keys[person].ackedBefore(r.cut) && !has[person] && !slices.ContainsFunc(r.c.backup.erasures, isErasure) {
			r.fail("the vault lacks the key of %s, who was never erased", person)
			return
		}
	}
}

// checkGroupOffsets checks that no group's offset lies beyond its input, or below a commit that was acknowledged.
func (r *restored) checkGroupOffsets() (err error) {
	type groupPartition struct {
		group string
		TopicPartition
	}
	highest := map[groupPartition]int64{}
	note := func(x *record.Record) {
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		if isOffset := binary.BigEndian.Uint16(x.Key) <= 1; !isOffset || x.Value == nil {
			return
		}
		err = errors.Join(err, key.ReadFrom(x.Key), value.ReadFrom(x.Value))
		of := groupPartition{key.Group, TopicPartition{key.Topic, key.Partition}}
		highest[of] = max(highest[of], value.Offset)
		if input := r.logs[of.TopicPartition]; input != nil && value.Offset > input.end {
			r.fail("group %s has committed %d for %v, which ends at %d", of.group, value.Offset, of.TopicPartition, input.end)
		}
	}
	if topic, exists := r.point.Image.Topic(metadata.OffsetsTopic); exists {
		for _, p := range topic.Partitions {
			r.logs[TopicPartition{topic.Name, p.ID}].each(note)
		}
	}
	for _, g := range r.source.groups {
		for _, commit := range g.checks.commits {
			if has := highest[groupPartition{g.checks.group, commit.TopicPartition}]; commit.at < r.cut && has < commit.offset {
				r.fail("group %s has committed %d for %v, but %d was acknowledged at %v", g.checks.group, has, commit.TopicPartition, commit.offset, commit.at)
				return err
			}
		}
	}
	return err
}

func (r *restored) readCommitted(name string, visit func(*record.Record)) error {
	topic, _ := r.point.Image.Topic(name)
	return r.point.ReadCommitted(topic, func(_ int32, x *record.Record) error {
		visit(x)
		return nil
	})
}

// checkTransactions checks that a copy of transactedTopic would have whole transactions, and only committed ones.
func (r *restored) checkTransactions() error {
	found := map[string][]int64{}
	if err := r.readCommitted(transactedTopic, func(x *record.Record) {
		found[string(x.Value)] = append(found[string(x.Value)], x.Offset)
	}); err != nil {
		return err
	}
	checkOutcomes(r.withoutDeleted(r.source.checks.transactions.asOf(r.cut)), found, r.fail)
	return nil
}

// checkTable checks that each key of the table has a value that it could have had at the cut.
func (r *restored) checkTable() error {
	r.rows = map[string]string{}
	if err := r.readCommitted(tableTopic, func(x *record.Record) { r.rows[string(x.Key)] = string(x.Value) }); err != nil {
		return err
	}
	maps.DeleteFunc(r.rows, func(_, value string) bool { return value == "" })
	then := r.source.table.between(r.cut, r.published)
	for _, key := range slices.Concat(sortedKeys(r.rows), sortedKeys(then.possible)) {
		if !slices.Contains(then.values(key), r.rows[key]) {
			r.fail("key %q of the table is %.12q, but was %.12q", key, r.rows[key], then.values(key))
			break
		}
	}
	return nil
}
