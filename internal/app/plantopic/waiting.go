package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Compare compares the plan of a program with the one that its app ran last, or nil. Unlike [plan.NewComparison], it also
// refuses a plan that would abandon waiting records.
func Compare(ctx context.Context, c *client.Client, running, program *plan.Manifest) (*plan.Comparison, error) {
	compared := plan.NewComparison(running, program)
	if running == nil {
		return compared, nil
	}
	err := FindLosses(ctx, c, running, compared.Differences)
	compared.Class = plan.ClassOf(compared.Differences)
	return compared, err
}

// FindLosses makes those differences incompatible that abandon a place of the old plan in which records wait. While the old
// program runs, that is true of every place: it may be empty now, but not at the moment when the program stops.
func FindLosses(ctx context.Context, c *client.Client, old *plan.Manifest, differences []plan.Difference) error {
	first := func(p plan.Place) int {
		return slices.IndexFunc(differences, func(d plan.Difference) bool { return d.Abandons(p) })
	}
	abandoned := slices.DeleteFunc(old.Places(), func(p plan.Place) bool { return first(p) < 0 })
	if len(abandoned) == 0 {
		return nil
	}
	group, err := c.DescribeGroup(ctx, old.App)
	if err != nil && !errors.Is(err, client.ErrUnknownGroup) {
		return err
	}
	running := err == nil && len(group.Members) > 0
	waiting, err := Waiting(ctx, c, old.App, abandoned)
	if err != nil {
		return fmt.Errorf("look for records that wait in the app: %w", err)
	}
	for _, p := range abandoned {
		switch d := &differences[first(p)]; {
		case slices.Contains(waiting, p):
			d.Loses(p, "unfinished records wait in it")
		case running && d.Class != plan.Incompatible:
			d.Loses(p, "the app is running and can leave unfinished records in it (a process counts until its session ends)")
		}
	}
	return nil
}

// Waiting returns those of the places in which records wait. If it returns none of all places, the app has finished the
// records whose offsets it had committed when the call began.
func Waiting(ctx context.Context, c *client.Client, app string, places []plan.Place) (waiting []plan.Place, err error) {
	if len(places) == 0 {
		return nil, nil
	}
	// The offsets come first. A record that moves on afterwards is still found in its former place.
	committed, err := c.CommittedSoFar(ctx, app, nil)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range places {
		if p.Topic != "" {
			names = append(names, p.Topic)
		}
	}
	topics, err := c.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, p := range places {
		var found bool
		switch topic := topics[p.Topic]; {
		case topic == nil: // the user has deleted it
		case p.Store != nil:
			found = holds(p.Store, committed)
		default:
			if found, err = hasUnread(ctx, c, p.Topic, len(topic.Partitions), committed); err != nil {
				return nil, err
			}
		}
		if found {
			waiting = append(waiting, p)
		}
	}
	return waiting, nil
}

// FirstWritten returns the first of some topics that has a committed record, or "". from can have offsets, by topic and partition,
// before which records do not count.
func FirstWritten(ctx context.Context, c *client.Client, names []string, from map[string][]int64) (string, error) {
	topics, err := c.Topics(ctx, names...)
	if err != nil {
		return "", err
	}
	for _, name := range names {
		if topics[name] == nil {
			continue
		}
		read := make(map[client.Partition]client.Offset)
		for n, offset := range from[name] {
			read[client.Partition{Topic: name, Partition: int32(n)}] = client.Offset{Offset: offset}
		}
		if found, err := hasUnread(ctx, c, name, len(topics[name].Partitions), read); err != nil || found {
			return name, err
		}
	}
	return "", nil
}

// holds reports whether the last commit of a task says that something waits in a store.
func holds(store *plan.ManifestStore, committed map[client.Partition]client.Offset) bool {
	for p, o := range committed {
		if slices.Contains(store.Sources, p.Topic) && plan.ParseCommitMetadata(o.Metadata).Holds(store.Name) {
			return true
		}
	}
	return false
}

var errFound = errors.New("there is a record")

// hasUnread reports whether a topic has records after the committed offsets. The offsets there can also belong to watermarks and
// to transactions, so it has to read them. Records that are damaged count as unread.
func hasUnread(ctx context.Context, c *client.Client, topic string, count int, committed map[client.Partition]client.Offset) (bool, error) {
	partitions := make([]client.Partition, count)
	for i := range partitions {
		partitions[i] = client.Partition{Topic: topic, Partition: int32(i)}
	}
	starts, err := c.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return false, err
	}
	ends, err := c.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return false, err
	}
	for _, p := range partitions {
		err := c.ReadRange(ctx, p, max(starts[p], committed[p].Offset), ends[p], true, func(r *plan.Record) error {
			if _, isWatermark := plan.WatermarkRecordOf(r); isWatermark {
				return nil
			}
			return errFound
		})
		if err != nil {
			return true, ctx.Err()
		}
	}
	return false, nil
}
