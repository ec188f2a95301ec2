package placement

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

const (
	// pastOffsets is how many of a partition's last offsets are read to learn where an app's existing state is.
	pastOffsets = 256
	// readsAtOnce is how many partitions are read for that at the same time.
	readsAtOnce = 16
)

// prepare makes sure that the view belongs to the topics as they are now. The view appears only once the inputs' [keys.Start] notes
// are stored. If a task committed without them, the next process would exempt all unread records from the check.
func (g *group) prepare(ctx context.Context) error {
	if err := g.preparing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.preparing.Release(1)
	if err := g.lookUpUnread(ctx); err != nil {
		return err
	}
	topics := g.topics()
	if v := g.currentView(); v != nil && v.rule.Group().Equal(topics) {
		return nil
	}
	if len(topics.Inputs) == 0 {
		g.view.Store(newView(topics, nil, nil))
		return nil
	}
	var unbegun []keys.Input
	err := g.notes.insist(ctx, nil, func(all []keys.Note, _ plantopic.Skips) { unbegun = topics.Unbegun(all) })
	if err != nil {
		return err
	}
	pasts, err := g.readPasts(ctx, unbegun)
	if err != nil {
		return err
	}
	err = g.notes.insist(ctx, keys.Begin(topics, unbegun, pasts), func(all []keys.Note, skips plantopic.Skips) {
		g.change(func() {
			g.view.Store(newView(topics, all, skips))
			g.coverage = g.coverage.successor()
			clear(g.strays)
		})
	})
	g.report()
	return err
}

// lookUpUnread looks up the IDs of the inputs that no task reads, as in a rebuild.
func (g *group) lookUpUnread(ctx context.Context) error {
	for _, in := range g.inputs {
		if g.guard.byTopic[in.Name] == g {
			continue
		}
		if _, err := g.cfg.IDs.LookUp(ctx, in.Name); err != nil {
			return err
		}
	}
	return nil
}

// topics describes the group's topics. It leaves out those with one partition, in which no key can be misplaced.
func (g *group) topics() keys.Group {
	topics := keys.Group{HasOwn: len(g.ownTopics) > 0}
	for _, in := range g.inputs {
		if partitions := g.cfg.program().Layout().Partitions[in.Name]; partitions > 1 {
			topics.Inputs = append(topics.Inputs, keys.Input{Topic: in.Name, ID: plantopic.TopicID(g.cfg.IDs.LastID(in.Name).Topic), Partitions: partitions})
		}
	}
	return topics
}

// partitionsOf lists the inputs' partitions.
func partitionsOf(inputs ...keys.Input) (partitions []client.Partition) {
	for _, in := range inputs {
		for n := range in.Partitions {
			partitions = append(partitions, client.Partition{Topic: in.Topic, Partition: n})
		}
	}
	return partitions
}

// readPasts returns a past for each of the inputs that the app has read before.
//
// Another process may begin at the same moment, and commit before this one looks. But that process has written its own notes by then,
// and the first notes win.
func (g *group) readPasts(ctx context.Context, inputs []keys.Input) (map[string]keys.Past, error) {
	if len(inputs) == 0 {
		return nil, nil
	}
	fetched, err := g.cfg.Client.CommittedSoFar(ctx, plan.ServingApp(g.cfg.App), partitionsOf(inputs...))
	if err != nil {
		return nil, err
	}
	commits := plantopic.SalvageOffsets(fetched) // a task will refuse its own checkpoint if that is unreadable
	pasts := map[string]keys.Past{}
	for _, in := range inputs {
		var hasRead, isRescaled bool
		for _, p := range partitionsOf(in) {
			saved := commits.Checkpoint(p)
			isCurrent := !saved.IsForOtherTopic(g.cfg.IDs.LastID(in.Topic).Topic)
			isPreloaded := g.cfg.Startup.Deployment().Preloaded.At(p.Topic, p.Partition) > 0
			hasRead = hasRead || isPreloaded || (isCurrent && saved.Task.Commits > 0)
			isRescaled = isRescaled || (isCurrent && saved.Input.Split.From > 0)
		}
		isExempt := hasRead && g.cfg.mayExempt(in.Topic)
		if isExempt || isRescaled {
			pasts[in.Topic], err = g.readPast(ctx, in, isRescaled)
			if err != nil {
				return nil, err
			}
		}
	}
	return pasts, nil
}

func (g *group) readPast(ctx context.Context, in keys.Input, isRescaled bool) (keys.Past, error) {
	past := keys.Past{IsRescaled: isRescaled}
	partitions := partitionsOf(in)
	ends, err := g.cfg.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return past, err
	}
	for _, p := range partitions {
		past.Ends = append(past.Ends, ends[p])
	}
	if isRescaled {
		return past, nil
	}

	sampling, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var mu sync.Mutex
	var reads errgroup.Group
	reads.SetLimit(readsAtOnce)
	for _, p := range partitions {
		reads.Go(func() error {
			return g.cfg.Client.ReadCommitted(sampling, p, max(0, ends[p]-pastOffsets), ends[p], func(r *plan.Record) error {
				if len(r.Key) > 0 && !plan.IsHeartbeat(r.Headers) {
					mu.Lock()
					defer mu.Unlock()
					past.Recent = append(past.Recent, keys.PastRecord{Sighting: in.Sight(r.Key, p.Partition), Timestamp: r.Timestamp})
				}
				return nil
			})
		})
	}
	g.warn(ctx, reads.Wait(), "some earlier records can't be read, so the check of the keys' partitions will learn from the others")
	return past, ctx.Err()
}
