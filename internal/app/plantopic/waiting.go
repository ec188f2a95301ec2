package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/progress"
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
func Waiting(ctx context.Context, c *client.Client, app string, places []plan.Place) ([]plan.Place, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: TopicsOf(places)}, time.Now)
	if err != nil {
		return nil, err
	}
	return WaitingIn(ctx, c, s, places)
}

// TopicsOf returns the topics that a snapshot for [WaitingIn] must have.
func TopicsOf(places []plan.Place) (topics []string) {
	for _, p := range places {
		if p.Topic != "" {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// WaitingIn is [Waiting] for a snapshot that has been read already. Offsets that cannot be read count as records.
func WaitingIn(ctx context.Context, c *client.Client, s *progress.Snapshot, places []plan.Place) ([]plan.Place, error) {
	for _, p := range places {
		if p.Store == nil {
			s, _ = Inspect(ctx, c, s, p.Topic)
		}
	}
	return s.Waiting(places), ctx.Err()
}

// FirstWritten returns the first of some topics of an app that has a committed record, or "". from can have offsets, by topic and
// partition, before which records do not count. Offsets that cannot be read count as records.
func FirstWritten(ctx context.Context, c *client.Client, app string, names []string, from map[string][]int64) (string, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: names}, time.Now)
	if err != nil {
		return "", err
	}
	s = s.Edit(names, func(topic string, i int, p *progress.Partition) {
		if p.Committed = 0; i < len(from[topic]) {
			p.Committed = from[topic][i]
		}
	})
	for _, name := range names {
		if s, _ = Inspect(ctx, c, s, name); s.Exists(name) && s.HasRecords(name) {
			return name, ctx.Err()
		}
	}
	return "", nil
}
