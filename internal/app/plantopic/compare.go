package plantopic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// CompareOptions are the options of [Compare].
type CompareOptions struct {
	// DropFields is that of stream.Config.
	DropFields []string
	// Admitted is set if the caller is a member of the group. The other members then do not count as a former program.
	Admitted bool
}

// Compare compares the plan of a program with the one that its app ran last, or nil. Unlike [plan.NewComparison], it asks the cluster
// what is left of the earlier plan. It removes from that what was deleted, and refuses a plan that would abandon waiting records.
func Compare(ctx context.Context, c *client.Client, running, program *plan.Manifest, o CompareOptions) (*plan.Comparison, error) {
	if running == nil {
		return plan.NewComparison(nil, program), nil
	}
	if err := forgetDeleted(ctx, c, running); err != nil {
		return nil, err
	}
	compared := plan.NewComparison(running, program)
	if len(compared.Differences) == 0 {
		return compared, nil
	}
	plan.DropFields(compared.Differences, o.DropFields)
	runs := false
	if !o.Admitted {
		group, err := c.DescribeGroup(ctx, running.App)
		if err != nil && !errors.Is(err, client.ErrUnknownGroup) {
			return nil, err
		}
		runs = err == nil && len(group.Members) > 0
	}
	if !runs && len(running.RetiredStores) > 0 {
		commits, err := ReadCommits(ctx, c, running.App, o.Admitted && running.Structure() != program.Structure())
		if err != nil {
			return nil, err
		}
		for i := range compared.Differences {
			compared.Differences[i].Resumes(commits)
		}
	}
	err := findLosses(ctx, c, running, compared.Differences, runs)
	compared.Class = plan.ClassOf(compared.Differences)
	return compared, err
}

// forgetDeleted removes the stores and repartitions whose topics are gone from a manifest. A broker may not know yet about a new
// topic, so it asks the controller about those that seem to be.
func forgetDeleted(ctx context.Context, c *client.Client, m *plan.Manifest) error {
	names := m.OwnTopics()
	if len(names) == 0 {
		return nil
	}
	topics, err := c.Topics(ctx, names...)
	if err != nil {
		return err
	}
	taken, err := c.TakenNames(ctx, slices.DeleteFunc(names, func(name string) bool { return topics[name] != nil })...)
	m.Forget(func(name string) bool { return topics[name] != nil || slices.Contains(taken, name) })
	return err
}

// ReadCommits returns the committed offsets of an app. With final, it waits for open transactions, which a running app almost always has.
func ReadCommits(ctx context.Context, c *client.Client, app string, final bool) (plan.Commits, error) {
	read := c.CommittedSoFar
	if final {
		read = c.CommittedOffsets
	}
	offsets, err := read(ctx, app, nil)
	commits := plan.Commits{}
	for p, o := range offsets {
		commits.Add(p.Topic, p.Partition, o.Offset, o.Metadata)
	}
	return commits, err
}

// findLosses makes those differences incompatible that abandon a place of the old plan in which records wait. While the old
// program runs, that is true of every place: it may be empty now, but not at the moment when the program stops.
func findLosses(ctx context.Context, c *client.Client, old *plan.Manifest, differences []plan.Difference, running bool) error {
	first := func(p plan.Place) int {
		return slices.IndexFunc(differences, func(d plan.Difference) bool { return d.Abandons(p) })
	}
	abandoned := slices.DeleteFunc(old.Places(), func(p plan.Place) bool { return first(p) < 0 })
	if len(abandoned) == 0 {
		return nil
	}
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
