package backup

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"time"

	shard "github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// # How far a deleted topic was read
//
// The cluster deletes a topic's committed offsets along with the topic. The offsets at an earlier instant won't do
// instead, because the groups have kept reading until the deletion. But the first point after the deletion still has
// their last commits, in front of the tombstones that delete them.
//
// A transaction can commit after the deletion. Its output then counts, although the cluster has dropped its offsets. So if
// a transaction is still open at that first point, the newest point must show how it has ended.

// Reader is a group's last commit in one partition of a deleted topic.
type Reader struct {
	Group     string
	Partition int32
	// Commit is nil if the backup doesn't show how far the group had come.
	Commit *group.Offset
}

// deletionPatience is how long a backup may take to reach a deletion, in addition to its interval.
const deletionPatience = time.Minute

// Readers returns the groups that were reading one of this point's topics when the given cluster deleted it. If the
// backup doesn't have that deletion, it returns the groups that were reading at this point, without their commits. It also
// leaves the commits out if the cluster may have had other records at this point's offsets.
func (p *Point) Readers(topic *metadata.Topic, cluster string) ([]Reader, error) {
	before, after, err := p.aroundDeletion(topic.ID, cluster)
	if err != nil {
		return nil, err
	}
	if after == nil {
		before, after = p, p
	}
	readers, err := after.lastCommits(topic, before)
	if after != p && p.leadsTo(after) {
		return readers, err
	}
	for i := range readers {
		readers[i].Commit = nil
	}
	return readers, err
}

// leadsTo reports whether p is known to be in a later point's history. If a cluster was restored to 10:00, then the
// previous cluster's point of 10:10 isn't.
func (p *Point) leadsTo(later *Point) bool {
	cluster := p.Image.ClusterID()
	restored := later.Image.Generation().Restore
	return cluster == later.Image.ClusterID() || (cluster == restored.Cluster && p.Manifest <= restored.Manifest)
}

// aroundDeletion returns a cluster's last point with a topic and its first point without it, or nil if either is missing.
func (p *Point) aroundDeletion(topic metadata.UUID, cluster string) (before, after *Point, err error) {
	for began := p.store.Now(); ; {
		newest, loadErr := p.store.loadNewest()
		if loadErr != nil || newest.Cluster != cluster {
			return nil, nil, loadErr
		}
		before, after, err = p.searchDeletion(newest.pointsFrom(p.Manifest+1), topic, cluster)
		switch {
		case err != nil:
			return nil, nil, err
		case after != nil && before.Image.ClusterID() != cluster: // a restore has dropped the topic
			return nil, nil, nil
		case after != nil:
			return before, after, nil
		case p.store.Now().Sub(began) > newest.Interval+deletionPatience:
			return nil, nil, nil
		case !p.store.Sleep(min(newest.Interval, time.Second)):
			return nil, nil, errStopped
		}
	}
}

// searchDeletion bisects the points after p. It skips lost ones, as if the backup had been late at that time.
func (p *Point) searchDeletion(points []point, topic metadata.UUID, cluster string) (before, after *Point, err error) {
	before = p
	for points = slices.DeleteFunc(points, point.isGap); len(points) > 0; {
		middle := len(points) / 2
		probed := points[middle]
		opened, err := openPoint(p.store, probed.Number)
		if damage, ok := asDamage(err); ok {
			lost, _ := numberIn(damage.Name)
			points = slices.DeleteFunc(points, func(q point) bool { return q.Base == probed.Base && q.Number >= lost })
			continue
		} else if err != nil {
			return nil, nil, err
		}
		if _, exists := opened.Image.TopicByID(topic); exists || opened.Image.ClusterID() != cluster {
			before = opened
			points = points[middle+1:]
		} else {
			after = opened
			points = points[:middle]
		}
	}
	return before, after, nil
}

// lastCommits replays the offsets topic. It takes a tombstone that is newer than the point before for the topic's deletion.
func (p *Point) lastCommits(topic *metadata.Topic, before *Point) ([]Reader, error) {
	name := topic.Name
	offsets, exists := p.Image.Topic(metadata.OffsetsTopic)
	if !exists {
		return nil, nil
	}
	// Offsets are stored by the topic's name, so a commit may belong to a successor unless it precedes the tombstone.
	_, hasSuccessor := p.Image.Topic(name)
	readers := map[string]Reader{} // by the record key
	isDeleted := map[string]bool{}
	isSucceeded := map[string]bool{} // a successor may have come and gone between two points, but its commits have its ID
	laterFates := sync.OnceValues(func() (map[position]fate, error) { return p.newestFates(offsets, name) })
	err := p.readAll(offsets, func(partition int32, r *record.Record, f fate) error {
		if !group.IsOffset(r.Key) {
			return nil
		}
		id, in, commit, err := group.ReadOffset(shard.Record{Key: r.Key, Value: r.Value})
		if err != nil || in.Topic != name {
			return err
		}
		if f == fateUnknown {
			fates, err := laterFates()
			if err != nil {
				return err
			}
			f = fates[position{partition, r.Offset}]
		}
		key := string(r.Key)
		_, end, _ := before.Range(offsets.ID, partition)
		isOtherTopic := commit != nil && commit.TopicID != (metadata.UUID{}) && commit.TopicID != topic.ID
		switch {
		case f == fateAborted, isDeleted[key] && hasSuccessor, isSucceeded[key]:
		case isOtherTopic && r.Offset >= end:
			isSucceeded[key] = true
			if !isDeleted[key] && int(in.Partition) < len(topic.Partitions) { // compaction may have removed the original's commit
				readers[key] = Reader{Group: id, Partition: in.Partition}
			}
		case f == fateUnknown:
			readers[key] = Reader{Group: id, Partition: in.Partition}
		case commit != nil:
			readers[key] = Reader{Group: id, Partition: in.Partition, Commit: commit}
		case r.Offset < end:
			delete(readers, key)
		default: // if compaction has removed the commit, the reader stays without one
			readers[key] = Reader{Group: id, Partition: in.Partition, Commit: readers[key].Commit}
			isDeleted[key] = true
		}
		return nil
	})
	var list []Reader
	for _, key := range slices.Sorted(maps.Keys(readers)) {
		reader := readers[key]
		if hasSuccessor && !isDeleted[key] {
			reader.Commit = nil
		}
		list = append(list, reader)
	}
	return list, err
}

// position locates a record in the offsets topic.
type position struct {
	partition int32
	offset    int64
}

// newestFates returns the fates of a topic's commits at the newest point. It lacks those that compaction has removed.
func (p *Point) newestFates(offsets *metadata.Topic, name string) (map[position]fate, error) {
	state, err := p.store.loadNewest()
	if err != nil || len(state.points) == 0 || state.points[len(state.points)-1].isGap() {
		return nil, err
	}
	newest, err := openPoint(p.store, state.points[len(state.points)-1].Number)
	if err != nil || newest.Image.ClusterID() != p.Image.ClusterID() {
		return nil, err
	}
	fates := map[position]fate{}
	err = newest.readAll(offsets, func(partition int32, r *record.Record, f fate) error {
		if bytes.Contains(r.Key, []byte(name)) { // only saves memory, so it may match too much
			fates[position{partition, r.Offset}] = f
		}
		return nil
	})
	return fates, err
}
