package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/rows"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// check tries the conversion without writing anything. It adds to the losses, and takes the stores out of the work that
// can't be converted, or needn't be.
func (m *matching) check(ctx context.Context, c *client.Client, p *plan.Physical, now time.Time) error {
	topics := append(m.work.topics(), m.converted.SinkTopics()...)
	for _, s := range m.suppressors {
		topics = append(topics, s.Changelog)
	}
	old, err := readOldPosition(ctx, c, m.old.App, topics)
	if err != nil {
		return err
	}
	trial := trial{matching: m, client: c, plan: p, position: old, now: now}
	var copied []storeWork
	for _, s := range m.work.Stores {
		err := trial.checkStore(ctx, s)
		isPermanent := m.converted.Store(s.Name).Permanent
		switch {
		case isUnconvertible(err) && !isPermanent:
			m.lose("the contents of store %q, because %v", s.Name, err)
		case err != nil:
			return fmt.Errorf("store %q: %w", s.Name, err)
		case !isPermanent:
			copied = append(copied, s)
		}
	}
	m.work.Stores = copied
	if err := trial.checkRollups(ctx); err != nil {
		return err
	}
	for _, e := range m.work.Entities {
		for partition := range e.Partitions {
			if err := e.convert(ctx, c, old, partition, func(entityinfo.Part, rows.Row) error { return nil }); err != nil {
				return fmt.Errorf("entity %q: %w", e.Name, err)
			}
		}
	}
	if m.work.KeepsOffsets {
		return nil
	}
	return errors.Join(trial.checkTopicIDs(), trial.checkUnusedTopics(ctx), trial.checkUnreadInputs(ctx))
}

var errMisplaced = errors.New("its operator now reads a repartition topic, which sends some of its keys to other partitions")

func isUnconvertible(err error) bool {
	return slices.ContainsFunc([]error{rows.ErrLayout, rows.ErrUncommitted, errMisplaced, errExpired}, func(cause error) bool { return errors.Is(err, cause) })
}

// trial is a conversion that writes nothing.
type trial struct {
	*matching
	client   *client.Client
	plan     *plan.Physical
	position *oldPosition
	now      time.Time
}

func (t trial) checkStore(ctx context.Context, s storeWork) error {
	// A permanent store keeps its topic. Today's operators ignore the old rows of fired timers.
	isReadable := slices.Contains([]rows.Layout{rows.Unchanged, rows.Timers}, s.Rows.Layout)
	if t.converted.Store(s.Name).Permanent && !isReadable {
		return errors.New("its rows need a conversion, but it is Permanent and so keeps its topic: port the program with another name for the store")
	}
	owner := t.ownerIfMoved(s.Name)
	for partition := range s.Partitions {
		clock, err := s.convert(ctx, t.client, t.position, partition, func(r rows.Row) error {
			if owner == nil || r.InIndex || r.Value == nil {
				return nil
			}
			to, err := owner(r.Key, r.Value)
			if err != nil || (to.Key != nil && client.PartitionOf(to.Key, s.Partitions) != partition) {
				return errMisplaced
			}
			return nil
		})
		if err == nil {
			err = t.checkRetention(ctx, s, partition, clock)
		}
		if err == nil {
			err = t.checkSuppressor(ctx, s, partition, clock)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownerIfMoved returns the owners of a store's rows if today's compiler has put a repartition before its operator, and otherwise nil.
func (t trial) ownerIfMoved(store string) plan.RowOwner {
	isAdded := func(topic string) bool {
		return t.converted.Repartition(topic) != nil && t.old.repartition(topic) == nil
	}
	if !slices.ContainsFunc(t.converted.Store(store).Sources, isAdded) {
		return nil
	}
	for i := range t.plan.SubTopologies {
		sub := &t.plan.SubTopologies[i]
		if spec := findFunc(sub.Stores, func(s state.Spec) bool { return s.Name == store }); spec != nil {
			return sub.RoutingOf(*spec).Owner
		}
	}
	return nil
}

// checkSuppressor adds a loss if an aggregation had closed a window whose result its suppressor was still holding. The aggregation
// will emit only the windows that close after its clock.
func (t trial) checkSuppressor(ctx context.Context, aggregation storeWork, partition int32, clock int64) error {
	s := t.suppressors[aggregation.Name]
	if s == nil {
		return nil
	}
	held := rows.HeldUpdates{}
	suppressor := storeWork{From: s.Changelog, Sources: s.Sources, Rows: rows.Store{Layout: rows.Suppressed}}
	if _, err := suppressor.convert(ctx, t.client, t.position, partition, held.Add); err != nil {
		return err
	}
	if due := held.FirstDue(); due <= clock {
		t.lose("the results in partition %d of store %q whose windows closed from %s to %s", partition, s.Name, plan.TimeText(due), plan.TimeText(clock))
	}
	return nil
}

// checkTopicIDs adds a loss for each input whose offsets belong to another topic. Either the input was recreated, or a mirror has
// copied the app, and the old formats don't tell which.
func (t trial) checkTopicIDs() error {
	var replaced []string
	for _, o := range t.position.Commits {
		note, err := o.note()
		if err != nil {
			return err
		}
		id := t.program.InputID(o.Topic)
		if was := note.Common.TopicID; was != [16]byte{} && id != "" && id != plantopic.ManifestID(was) {
			replaced = append(replaced, o.Topic)
		}
	}
	for _, topic := range slices.Compact(replaced) {
		t.lose("the position in topic %s, which has been replaced, and would be added to the state from its start; "+
			"if a mirror has copied it, convert the app on its original cluster, and move it with a savepoint", topic)
	}
	return nil
}

// checkUnusedTopics adds a loss for the records in flight in an internal topic that the program lacks.
func (t trial) checkUnusedTopics(ctx context.Context) error {
	for _, was := range t.old.Repartitions {
		if t.converted.Uses(was.Topic) {
			continue
		}
		unread := 0
		for _, p := range t.position.partitions(was.Topic) {
			err := t.position.eachUnread(ctx, t.client, p, func(*plan.Record) error {
				unread++
				return nil
			})
			if err != nil {
				return err
			}
		}
		if unread > 0 {
			t.lose("%d records in flight in topic %s, because the program has no repartition or sink with that name", unread, was.Topic)
		}
	}
	return nil
}

// checkUnreadInputs adds a loss for the unread records in an input that the program lacks, or in a redrive topic that has another name today.
func (t trial) checkUnreadInputs(ctx context.Context) error {
	for _, o := range t.position.Commits {
		isInput := func(was manifest.Topic) bool { return was.Topic == o.Topic && was.Role == manifest.Source }
		wasRead := slices.ContainsFunc(t.old.Topics, isInput) || strings.HasSuffix(o.Topic, plan.RedriveSuffix)
		isMoved := o.canMove() && slices.ContainsFunc(t.work.Inputs, func(in inputWork) bool { return in.Name == o.Topic })
		if !wasRead || isMoved || t.converted.CountsAsLag(o.Topic) {
			continue
		}
		unread := 0
		end, err := t.client.ListOffset(ctx, o.partition(), client.LatestOffset)
		if err == nil {
			err = t.client.ReadRange(ctx, o.partition(), o.Offset, end, true, func(*plan.Record) error {
				unread++
				return nil
			})
		}
		if err != nil {
			return err
		}
		if unread > 0 {
			t.lose("%d unread records in %s, which the program doesn't read", unread, o.partition())
		}
	}
	return nil
}
