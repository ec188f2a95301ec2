package rescale

import (
	"context"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/kafka/client"
)

// noteOffsets records the offsets and the ends that later steps change. The offsets come first: after that, no transaction of the app
// can commit any more.
func (r *rescale) noteOffsets(ctx context.Context) error {
	if err := r.Stopped(ctx); err != nil {
		return err
	}
	committed, err := r.committed(ctx)
	if err != nil {
		return err
	}
	r.work.Since = r.Now().UnixMilli()
	for _, s := range r.work.Stores {
		if s.Ends, err = r.ends(ctx, partitionsOf(s.Topic, 0, s.From)); err != nil {
			return err
		}
	}
	for _, s := range r.work.Sources {
		if s.Before, err = r.offsetsOf(ctx, s, committed); err != nil {
			return err
		}
		if s.Ends, err = r.ends(ctx, partitionsOf(s.Topic, 0, s.From)); err != nil {
			return err
		}
		s.After = make([]client.Offset, r.work.To)
		for parent := int32(0); parent < s.From && !s.Internal; parent++ {
			if err := r.shareInput(ctx, s, parent); err != nil {
				return err
			}
		}
	}
	return nil
}

// offsetsOf returns the offsets of the parents. A commit renews only the metadata of the sources that have moved, and a new task
// need not read all of them. So the metadata of each source gets the latest values that describe the whole task.
func (r *rescale) offsetsOf(ctx context.Context, s *source, committed map[client.Partition]client.Offset) (offsets []client.Offset, err error) {
	parents := partitionsOf(s.Topic, 0, s.From)
	begins, err := plantopic.BeginsAt(ctx, r.Client, r.App, slices.DeleteFunc(slices.Clone(parents), func(p client.Partition) bool {
		_, known := committed[p]
		return known
	}))
	if err != nil {
		return nil, err
	}
	for _, p := range parents {
		o, known := committed[p]
		if !known {
			o = client.Offset{Offset: begins[p], LeaderEpoch: -1}
		}
		metadata := plan.ParseCommitMetadata(o.Metadata)
		ordered := metadata.StreamTime - metadata.OrderLag
		for _, other := range r.reader(s.Topic).Sources {
			name := other.FullName(r.App)
			for _, topic := range []string{name, plan.RedriveTopic(r.App, name)} {
				n := plan.ParseCommitMetadata(committed[client.Partition{Topic: topic, Partition: p.Partition}].Metadata)
				metadata.StreamTime, metadata.Commits, ordered = max(metadata.StreamTime, n.StreamTime), max(metadata.Commits, n.Commits), max(ordered, n.StreamTime-n.OrderLag)
			}
		}
		metadata.OrderLag, metadata.Postponed = metadata.StreamTime-ordered, 0 // that is not true of the added partitions
		o.Metadata = metadata.String()
		offsets = append(offsets, o)
	}
	return offsets, nil
}

// family returns the partitions that take over the keys of a parent, beginning with the parent itself.
func (r *rescale) family(from, parent int32) (family []int32) {
	for p := parent; p < r.work.To; p += from {
		family = append(family, p)
	}
	return family
}

// heir returns the partition that takes over a key, which can be nil, from a parent.
func (r *rescale) heir(from, parent int32, key []byte) int32 {
	if key == nil {
		return parent
	}
	return plan.Split{From: from}.Heir(parent, client.PartitionOf(key, r.work.To))
}

// shareInput sets the offsets at which the family of a parent continues in an input topic.
func (r *rescale) shareInput(ctx context.Context, s *source, parent int32) error {
	before, ends := s.Before[parent], map[int32]int64{}
	var sharing []int32
	if r.reader(s.Topic).SharesInput() {
		sharing = r.family(s.From, parent)
	}
	err := r.eachRecord(ctx, client.Partition{Topic: s.Topic, Partition: parent}, before.Offset, s.Ends[parent], func(record *plan.Record) error {
		for _, p := range sharing {
			ends[p] = record.Offset + 1
		}
		if heir := r.heir(s.From, parent, record.Key); heir != parent {
			ends[heir], ends[parent] = record.Offset+1, record.Offset+1
		}
		return nil
	})
	for _, p := range r.family(s.From, parent) {
		o, metadata := before, plan.ParseCommitMetadata(before.Metadata)
		metadata.Split = plan.Split{From: s.From, To: r.work.To, End: ends[p], Earlier: metadata.Split.LeastStamp(parent)}
		if p != parent {
			left := task.NewBequest(metadata.Input, false)
			metadata.Split.Next, metadata.Split.Time, metadata.Split.Jump = before.Offset, left.Time().Time, left.Time().Jump
			o, metadata.Calling, metadata.Input = client.Offset{LeaderEpoch: -1}, plan.LongAgo, left.ForAddedPartition()
			metadata.Provenance.Last = plan.Witness{}
		}
		o.Metadata = metadata.String()
		s.After[p] = o
	}
	return err
}

// moveRecords copies the records of a repartition topic that are not processed, and sets the offsets of the copies. What an
// interrupted attempt has copied is before these offsets.
func (r *rescale) moveRecords(ctx context.Context, s *source) error {
	all := partitionsOf(s.Topic, 0, r.work.To)
	begins, err := r.ends(ctx, all)
	if err != nil {
		return err
	}
	left := make([]*task.Bequest, s.From)
	for parent, o := range s.Before {
		left[parent] = task.NewBequest(plan.ParseCommitMetadata(o.Metadata).Input, true)
		if err := r.copyRecords(ctx, s, int32(parent), o.Offset, left[parent].Read(), left[parent]); err != nil {
			return err
		}
	}
	if err := r.out.Commit(ctx); err != nil {
		return err
	}
	read, err := r.ends(ctx, all)
	if err != nil {
		return err
	}
	for parent, o := range s.Before {
		if err := r.copyRecords(ctx, s, int32(parent), max(o.Offset, left[parent].Read()), s.Ends[parent], left[parent]); err != nil {
			return err
		}
		for _, p := range r.family(s.From, int32(parent)) {
			metadata := plan.ParseCommitMetadata(o.Metadata)
			if metadata.Input = left[parent].ForCopy(begins[p], read[p]); p >= s.From {
				metadata.Calling = plan.LongAgo
			}
			s.After[p] = client.Offset{Offset: begins[p], LeaderEpoch: -1, Metadata: metadata.String()}
		}
	}
	return nil
}

func (r *rescale) copyRecords(ctx context.Context, s *source, parent int32, from, to int64, left *task.Bequest) error {
	var marker *plan.Record // the last watermark record, which each heir gets in front of its next record
	marked := map[int32]*plan.Record{}
	return r.eachRecord(ctx, client.Partition{Topic: s.Topic, Partition: parent}, from, to, func(record *plan.Record) error {
		if _, isWatermark := plan.WatermarkRecordOf(record); isWatermark {
			marker = &plan.Record{Timestamp: record.Timestamp, Headers: plan.CloneHeaders(record.Headers)}
			return nil
		}
		if left.Processed(record) {
			return nil
		}
		heir := r.heir(s.From, parent, record.Key)
		if marker != marked[heir] {
			if err := r.out.Write(ctx, s.Topic, marker, nil, heir); err != nil {
				return err
			}
			marked[heir] = marker
		}
		return r.out.Write(ctx, s.Topic, record, record.Value, heir)
	})
}
