//go:build linux

package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consume runs a group member that reads and commits, and occasionally leaves and rejoins.
func (w *worker) consume(name string, random *rand.Rand) {
	for w.running.Err() == nil {
		stay, cancel := context.WithTimeout(w.running, time.Duration(3000+random.IntN(10000))*time.Millisecond)
		w.membership(stay, name)
		cancel()
	}
}

// membership joins the group and consumes until stay is canceled or a partition can't be read. It never resets an
// offset. A node with stale metadata can wrongly report an offset as out of range, and a reset would then reread the
// whole partition.
func (w *worker) membership(stay context.Context, name string) {
	client := w.connect(kgo.ConsumerGroup(groupName), kgo.ConsumeTopics(plainTopic, idempotentTopic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))
	defer client.CloseAllowingRebalance()
	for stay.Err() == nil {
		fetches := client.PollRecords(stay, 500)
		ends := map[string]map[int32]kgo.EpochOffset{}
		now := time.Now().UnixNano()
		fetches.EachRecord(func(r *kgo.Record) {
			w.record(operation{Client: name, Kind: consumed, Group: groupName, Topic: r.Topic, Partition: r.Partition, Offset: r.Offset,
				Value: string(r.Value), Outcome: succeeded, Call: now, Return: now})
			if ends[r.Topic] == nil {
				ends[r.Topic] = map[int32]kgo.EpochOffset{}
			}
			ends[r.Topic][r.Partition] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
		})
		if len(ends) > 0 {
			w.commit(client, name, ends)
		}
		client.AllowRebalance()
		for _, failed := range fetches.Errors() {
			if stay.Err() == nil {
				now := time.Now().UnixNano()
				w.record(operation{Client: name, Kind: consumed, Group: groupName, Topic: failed.Topic, Partition: failed.Partition, Offset: -1,
					Outcome: unknown, Error: failure(failed.Err), Call: now, Return: now})
				w.pause(100 * time.Millisecond)
				return
			}
		}
	}
}

// commit commits offsets, and records each outcome.
func (w *worker) commit(client *kgo.Client, name string, ends map[string]map[int32]kgo.EpochOffset) {
	ctx, cancel := context.WithTimeout(w.patient, 4*time.Second)
	defer cancel()
	call := time.Now().UnixNano()
	answers := map[string]map[int32]int16{}
	var refused error
	client.CommitOffsetsSync(ctx, ends, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
		refused = err
		if err != nil {
			return
		}
		for _, t := range response.Topics {
			answers[t.Topic] = map[int32]int16{}
			for _, p := range t.Partitions {
				answers[t.Topic][p.Partition] = p.ErrorCode
			}
		}
	})
	for _, topic := range sortedKeys(ends) {
		for _, partition := range sortedKeys(ends[topic]) {
			op := operation{Client: name, Kind: committed, Group: groupName, Topic: topic, Partition: partition, Offset: ends[topic][partition].Offset,
				Outcome: unknown, Call: call, Return: time.Now().UnixNano()}
			switch code, ok := answers[topic][partition]; {
			case refused != nil:
				op.Error = failure(refused)
			case ok && code == 0:
				op.Outcome = succeeded
			case ok:
				op.Error = kerr.ErrorForCode(code).Error()
			}
			w.record(op)
		}
	}
}

// watchOffsets repeatedly fetches the committed offsets of a group.
func (w *worker) watchOffsets(name, group string, topics ...string) {
	client := w.connect()
	defer client.Close()
	admin := kadm.NewClient(client)
	for w.running.Err() == nil {
		w.record(fetchOffsets(w.patient, admin, name, group, topics...)...)
		w.pause(100 * time.Millisecond)
	}
	w.record(fetchOffsets(w.patient, admin, name, group, topics...)...)
}

func fetchOffsets(ctx context.Context, admin *kadm.Client, name, group string, topics ...string) []operation {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	call := time.Now().UnixNano()
	answers, err := admin.FetchOffsetsForTopics(ctx, group, topics...)
	if err != nil {
		return []operation{{Client: name, Kind: fetched, Group: group, Outcome: unknown, Error: failure(err), Call: call, Return: time.Now().UnixNano()}}
	}
	var ops []operation
	for _, a := range answers.Sorted() {
		op := operation{Client: name, Kind: fetched, Group: group, Topic: a.Topic, Partition: a.Partition, Offset: a.At, Outcome: succeeded, Call: call, Return: time.Now().UnixNano()}
		if a.Err != nil {
			op.Outcome = unknown
			op.Error = failure(a.Err)
		}
		ops = append(ops, op)
	}
	return ops
}
