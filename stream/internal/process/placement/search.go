package placement

import (
	"context"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

const (
	// nearOffsets is how far a search for a key extends to either side of a partition's committed offset.
	nearOffsets = 4096
	// heartbeatTries is how many of a key's records are compared with the other partitions.
	heartbeatTries = 3
)

// sight returns the sightings for a note about unknown keys. If a key defies the hash, but its records are also where the hash
// puts them, that partition wins. The record that has raised the question is then a stray.
func (g *group) sight(ctx context.Context, rule *keys.InputRule, unknown []unknownKey) (sightings []keys.Sighting) {
	suspects := map[int32]map[string]bool{}
	for _, u := range unknown {
		sighting := rule.Sight([]byte(u.key), u.partition)
		sightings = append(sightings, sighting)
		if home, ok := rule.Home([]byte(u.key)); ok && home != u.partition && rule.AllowsExceptions() && !rule.Knows(sighting.Key) {
			if suspects[home] == nil {
				suspects[home] = map[string]bool{}
			}
			suspects[home][u.key] = true
		}
	}
	if len(suspects) == 0 {
		return sightings
	}
	committed := g.readCommitted(ctx, rule.Input)
	searching, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var atHome []keys.Sighting
	for home, wanted := range suspects {
		p := client.Partition{Topic: rule.Topic, Partition: home}
		err := g.readNear(searching, p, committed[p], func(r *plan.Record) error {
			if wanted[string(r.Key)] && !plan.IsHeartbeat(r.Headers) {
				delete(wanted, string(r.Key))
				atHome = append(atHome, rule.Sight(r.Key, home))
			}
			return nil
		})
		g.warn(ctx, err, "some earlier records can't be read, so the check of the keys' partitions will learn from the others")
	}
	return append(atHome, sightings...) // a key's first sighting wins
}

// readNear reads the records around an offset, except for those before the app's beginning.
func (g *group) readNear(ctx context.Context, p client.Partition, offset int64, each func(*plan.Record) error) error {
	ends, err := g.cfg.Client.ListOffsets(ctx, []client.Partition{p}, client.LatestOffset, true)
	if err != nil {
		return err
	}
	from := max(0, offset-nearOffsets, g.cfg.Startup.FirstOffset(p, g.inputNamed(p.Topic).Start))
	return g.cfg.Client.ReadCommitted(ctx, p, from, min(ends[p], offset+nearOffsets), each)
}

// imprint is what the copies of a heartbeat have in common besides their key.
type imprint struct {
	isFound   bool
	timestamp int64
	value     uint64
}

// isCopied reports whether all partitions have the same record with a stop's key. Such a record is a heartbeat from a writer that
// doesn't mark them, as before Leat 0.4. Retention or compaction may have deleted some copies, so a later record counts too.
func (g *group) isCopied(ctx context.Context, in keys.Input, s *stop) bool {
	from := s.timestamp
	for range heartbeatTries {
		found, err := g.firstWithKey(ctx, in, s.key, from)
		g.warn(ctx, err, "some partitions can't be read, so a heartbeat without a header may be taken for a misplaced record")
		if err != nil || slices.Contains(found, imprint{}) {
			return false
		}
		if len(slices.Compact(slices.Clone(found))) == 1 {
			return true
		}
		for _, first := range found {
			from = max(from, first.timestamp)
		}
	}
	return false
}

// firstWithKey returns each partition's first record with a key, and with a timestamp of at least from.
func (g *group) firstWithKey(ctx context.Context, in keys.Input, key uint64, from int64) ([]imprint, error) {
	partitions := partitionsOf(in)
	found := make([]imprint, len(partitions))
	starts, err := g.cfg.Client.ListOffsets(ctx, partitions, max(0, from), false)
	if err != nil || slices.ContainsFunc(partitions, func(p client.Partition) bool { return starts[p] < 0 }) {
		return found, err
	}
	ends, err := g.cfg.Client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		return nil, err
	}
	var reads errgroup.Group
	reads.SetLimit(readsAtOnce)
	for i, p := range partitions {
		reads.Go(func() error {
			return g.cfg.Client.ReadRange(ctx, p, starts[p], ends[p], true, func(r *plan.Record) error {
				if r.Timestamp < from || keys.IDOf(r.Key) != key {
					return nil
				}
				found[i] = imprint{isFound: true, timestamp: r.Timestamp, value: keys.IDOf(r.Value)}
				return io.EOF
			})
		})
	}
	err = reads.Wait()
	return found, err
}
