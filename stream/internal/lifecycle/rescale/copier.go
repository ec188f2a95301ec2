package rescale

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// The candidates copy the changelogs as members of a consumer group, and commit each transaction's records together with
// the group's offsets. So each record is copied exactly once, and a copier that has left the group can't write.
//
// That also keeps copiers out of the new changelogs once the app uses them. The rescale commits only when the offsets
// have reached the ends of the old changelogs, which never grow again. And if the offsets are lost, a copier refuses to
// start over in a topic that isn't empty.

const (
	// copyProtocol is the name of the group's assignor.
	copyProtocol = "leat-rescale-1"
	// passInterval is the pause between two passes over the changelogs, and retryInterval the pause after a failure.
	passInterval  = 50 * time.Millisecond
	retryInterval = time.Second
	// commitInterval limits the length of a transaction. idleCommitInterval is how often an idle copier renews
	// [progress.CompleteAt].
	commitInterval     = 500 * time.Millisecond
	idleCommitInterval = time.Minute
	// leaveTimeout limits how long leaving the group can delay a stop.
	leaveTimeout = 2 * time.Second
)

// progress says how far a changelog partition has been copied. It is stored as the group's offset in that partition, whose
// metadata has the exported fields.
type progress struct {
	// next is the offset of the first record that the copy lacks.
	next int64
	// CompleteAt is a time at which the copy lacked none of the tombstones that it needed. If the copy then pauses for
	// longer than the changelog keeps its tombstones, it may keep a deleted row forever.
	CompleteAt time.Time `json:"complete_at"`
	// CopyTopic is the ID of the topic that has the copy.
	CopyTopic string `json:"copy_topic"`
}

// fetchOffsets is a method of [client.Client] that returns a group's offsets.
type fetchOffsets func(ctx context.Context, group string, partitions []client.Partition) (map[client.Partition]client.Offset, error)

// readProgress returns the progress in some partitions. It leaves out those whose copy hasn't begun, or has been deleted since.
func (c *Candidate) readProgress(ctx context.Context, fetch fetchOffsets, partitions []client.Partition) (map[client.Partition]*progress, error) {
	offsets, err := fetch(ctx, c.group(), partitions)
	if err != nil {
		return nil, err
	}
	ids, err := c.copyTopicIDs(ctx)
	if err != nil {
		return nil, err
	}
	all := map[client.Partition]*progress{}
	for p, o := range offsets {
		stored := progress{next: o.Offset}
		if err := json.Unmarshal([]byte(o.Metadata), &stored); err != nil {
			return nil, c.unusable(fmt.Sprintf("another program has set the offset of group %s in %s", c.group(), p))
		}
		if stored.CopyTopic == ids[p.Topic] {
			all[p] = &stored
		}
	}
	return all, nil
}

// copyTopicIDs returns the IDs of the copies, by the names of their originals.
func (c *Candidate) copyTopicIDs(ctx context.Context) (map[string]string, error) {
	var names []string
	for _, s := range c.proposal.work.Stores {
		names = append(names, c.copyOf(s))
	}
	topics, err := c.proposal.Client.NeededTopics(ctx, names...)
	if err != nil {
		return nil, err
	}
	ids := map[string]string{}
	for i, s := range c.proposal.work.Stores {
		if topics[names[i]] == nil {
			return nil, fmt.Errorf("topic %s was deleted during the rescale: start the process again", names[i])
		}
		ids[s.Topic] = fmt.Sprintf("%x", topics[names[i]].ID)
	}
	return ids, nil
}

// unusable returns the error for a copy that has to start over.
func (c *Candidate) unusable(why string) error {
	return fmt.Errorf("the copy of the state is unusable, because %s: stop the processes that are rescaling the app, "+
		"delete the copy with `leat app prune %s`, and start them again", why, c.proposal.ID)
}

// Copy does this process's share of the copying until ctx ends. The new changelogs must exist. Copy always returns an error.
func (c *Candidate) Copy(ctx context.Context) error {
	r := c.proposal
	r.Log.Info().Int32("partitions", r.work.To).Strs("changelogs", r.changelogs()).
		Msg("copying the state for a rescale; the app's other processes can keep running")
	r.Client.ExpectTopics()
	r.Client.Outlast()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	// Only the group's goroutine uses stopCopying. A member gives up its share before each join, so it never commits in
	// one generation what it has read in an earlier one.
	stopCopying := func() {}
	cp := &copier{Candidate: c, transactionalID: plan.TransactionalID(c.group(), rand.Text())}
	cp.member = r.Client.NewGroup(client.GroupConfig{
		Group: c.group(), Protocol: copyProtocol, Topics: r.changelogs(), SessionTimeout: r.SessionTimeout,
		UserData: func() []byte {
			stopCopying()
			return nil
		},
		Assign: c.assign,
		Assigned: func(userData []byte) (rejoin bool, err error) {
			var share []client.Partition
			if err := json.Unmarshal(userData, &share); err != nil || len(share) == 0 {
				return false, err
			}
			stopCopying = background.Go(ctx, func(assigned context.Context) {
				err := cp.keepCopying(assigned, share)
				if assigned.Err() == nil {
					fail(err)
				}
			})
			return false, nil
		},
		Lost: func(error) { stopCopying() },
	})
	fail(cp.member.Run(ctx))
	stopCopying()

	leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	if err := cp.member.Leave(leaving); err != nil {
		r.Log.Debug().Err(err).Msg("leaving the group of a rescale's copy failed, so the others will wait for this member's session to end")
	}
	return context.Cause(ctx)
}

// assign deals out the changelogs' partitions to the members.
func (c *Candidate) assign(_ context.Context, members []client.Member) ([]client.Assignment, error) {
	shares := make([][]client.Partition, len(members))
	for i, p := range c.parents() {
		shares[i%len(members)] = append(shares[i%len(members)], p)
	}
	var assignments []client.Assignment
	for i, share := range shares {
		userData, err := json.Marshal(share)
		if err != nil {
			return nil, err
		}
		byTopic := map[string][]int32{}
		for _, p := range share {
			byTopic[p.Topic] = append(byTopic[p.Topic], p.Partition)
		}
		assignments = append(assignments, client.Assignment{Member: members[i].ID, UserData: userData, Partitions: byTopic})
	}
	return assignments, nil
}

// copier copies one member's share of the changelogs. It is not safe for concurrent use.
type copier struct {
	*Candidate
	member          *client.Group
	transactionalID string

	// The remaining fields are replaced by each call of copyShare.
	out *offline.Writer
	// copied includes the records in the open transaction.
	copied map[client.Partition]*progress
	// tombstoneRetention is the shortest one among the changelogs.
	tombstoneRetention record.TombstoneRetention
	committedAt        time.Time
}

// keepCopying copies some partitions until ctx ends, or until an error occurs that another attempt wouldn't avoid.
func (cp *copier) keepCopying(ctx context.Context, share []client.Partition) error {
	for range pause.Every(ctx, retryInterval) {
		err := cp.copyShare(ctx, share)
		mayPass := errors.Is(err, client.ErrFenced) || errors.Is(err, client.ErrProducerFailed)
		if !mayPass || errors.Is(err, client.ErrNotAuthorized) || ctx.Err() != nil {
			return err
		}
		cp.proposal.Log.Warn().Err(err).Msg("copying the state for a rescale has failed; trying again")
	}
	return ctx.Err()
}

func (cp *copier) copyShare(ctx context.Context, share []client.Partition) (err error) {
	r := cp.proposal
	cp.out, err = offline.NewWriter(ctx, r.Client, offline.WriterConfig{
		Codec: r.Writer.Codec, TransactionalID: cp.transactionalID, TransactionTimeout: r.TransactionTimeout,
	})
	if err != nil {
		return err
	}
	defer cp.out.Close()
	cp.tombstoneRetention, err = plantopic.ReadTombstoneRetention(ctx, r.Client, r.changelogs()...)
	if err != nil {
		return err
	}
	cp.copied, err = cp.readProgress(ctx, r.Client.CommittedOffsets, share)
	if err != nil {
		return err
	}
	for _, p := range share {
		if cp.copied[p] == nil {
			if err := cp.begin(ctx, p); err != nil {
				return err
			}
		}
	}
	for range pause.Every(ctx, passInterval) {
		if err := cp.pass(ctx, share); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// begin checks a partition's rows, and commits its first progress. That commit precedes all records, so a copy that has
// records but no progress has lost its offsets.
func (cp *copier) begin(ctx context.Context, p client.Partition) error {
	r := cp.proposal
	s := r.storeOf(p.Topic)
	ids, err := cp.copyTopicIDs(ctx)
	if err != nil {
		return err
	}
	ends, err := r.ends(ctx, cp.copyOf(s), r.work.To)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(r.family(s.From, p.Partition), func(heir int32) bool { return ends[heir] > 0 }) {
		return cp.unusable(fmt.Sprintf("the offsets of group %s have expired or were deleted", cp.group()))
	}
	r.Log.Info().Stringer("partition", p).Msg("rescale: checking the rows of a changelog")
	if err := r.checkRows(ctx, s, p); err != nil {
		return err
	}
	start, err := r.Client.ListOffset(ctx, p, client.EarliestOffset)
	if err != nil {
		return err
	}
	cp.copied[p] = &progress{next: start, CompleteAt: r.Now(), CopyTopic: ids[p.Topic]}
	return cp.commit(ctx)
}

// pass copies and commits all records that the app had committed when the pass began.
func (cp *copier) pass(ctx context.Context, share []client.Partition) error {
	r := cp.proposal
	began := r.Now()
	ends, err := r.Client.ListOffsets(ctx, share, client.LatestOffset, true)
	if err != nil {
		return err
	}
	hasNews := slices.ContainsFunc(share, func(p client.Partition) bool { return cp.copied[p].next < ends[p] })
	for {
		err = cp.copyUntil(ctx, ends)
		missing, isMissing := errors.AsType[*client.OffsetError](err)
		if !isMissing || !cp.hasExpired(missing) {
			break
		}
		cp.copied[missing.Partition].next = missing.Start
	}
	if err != nil {
		return err
	}
	for _, p := range share {
		cp.copied[p].CompleteAt = began
	}
	if !hasNews && r.Now().Sub(cp.committedAt) < idleCommitInterval {
		return nil
	}
	return cp.commit(ctx)
}

// hasExpired reports whether some records are missing only because the app has deleted them along with their windows.
func (cp *copier) hasExpired(missing *client.OffsetError) bool {
	r := cp.proposal
	return missing.Offset < missing.Start && r.rowsOf(r.storeOf(missing.Partition.Topic)).kind.Expires()
}

// copyUntil copies partitions until at least the offsets in ends. It reads all of them at once, so that a pass takes the
// same few round trips however many stores there are.
func (cp *copier) copyUntil(ctx context.Context, ends map[client.Partition]int64) error {
	r := cp.proposal
	unread := map[client.Partition]int64{}
	for p, end := range ends {
		if next := cp.copied[p].next; next < end {
			unread[p] = next
		}
	}
	if len(unread) == 0 {
		return nil
	}
	return r.Client.Read(ctx, client.FetcherConfig{ReadCommitted: true}, client.ResetFail, maps.Clone(unread), func(p client.Partition, records *client.Records) error {
		if cp.tombstoneRetention.MayHaveExpired(r.Now().Sub(cp.copied[p].CompleteAt)) {
			return cp.unusable(fmt.Sprintf("it has fallen behind by more than delete.retention.ms (%v), and may have missed deletions in %s", cp.tombstoneRetention, p))
		}
		isFull, err := cp.write(ctx, p, records.Records)
		if err != nil {
			return err
		}
		cp.copied[p].next = records.Next
		if records.Next >= ends[p] {
			delete(unread, p)
		}
		if len(unread) == 0 {
			return io.EOF
		}
		if !isFull && r.Now().Sub(cp.committedAt) < commitInterval {
			return nil
		}
		return cp.commit(ctx)
	})
}

// write writes a changelog partition's records to their new owners, and reports whether the transaction is full.
func (cp *copier) write(ctx context.Context, p client.Partition, records []plan.Record) (isFull bool, _ error) {
	r := cp.proposal
	s := r.storeOf(p.Topic)
	rows := r.rowsOf(s)
	target := cp.copyOf(s)
	family := r.family(s.From, p.Partition)
	for i := range records {
		record := &records[i]
		owner, err := rows.ownerOf(p, record)
		if err != nil {
			return false, err
		}
		heirs := family
		if !owner.All {
			heirs = []int32{r.heir(s.From, p.Partition, owner.Key)}
		}
		if err := cp.out.Write(ctx, target, record, record.Value, heirs...); err != nil {
			return false, err
		}
		isFull = cp.out.IsFullAfter(record)
	}
	return isFull, nil
}

func (cp *copier) commit(ctx context.Context) error {
	offsets := map[client.Partition]client.Offset{}
	for p, copied := range cp.copied {
		metadata, err := json.Marshal(copied)
		if err != nil {
			return err
		}
		offsets[p] = client.Offset{Offset: copied.next, LeaderEpoch: -1, Metadata: string(metadata)}
	}
	err := cp.out.CommitAsMember(ctx, cp.member, offsets)
	cp.committedAt = cp.proposal.Now()
	return err
}
