// Package upstream finds the Leat apps that write a reader's input topics, and reads how far they are. [progress.Upstream] decides
// what the reader makes of that.
//
// It needs nothing from the other apps except what every release stores: their plans, their groups and their offsets. Each
// app's users can edit its plan, so a plan that claims an output counts only if it is credible. See [scope.IsCredible].
package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// concurrentReads limits how many plans are read at once.
const concurrentReads = 8

// Directory finds a reader's upstream apps. It reads a plan again only if its topic has grown. It is not safe for concurrent use.
type Directory struct {
	client *client.Client
	reader progress.Routes
	inputs []string
	// plans is keyed by app ID.
	plans map[string]*knownPlan
	// samples is keyed by input topic.
	samples map[string]sample
	// These timeouts keep a hung broker that leads some plan topics from hiding the other plans.
	versionsTimeout, plansTimeout client.AdaptiveTimeout
}

// knownPlan is what an app's plan topic said when it had a certain end.
type knownPlan struct {
	version planVersion
	// routes is empty if the app has no program, or if the reader can't read its plan.
	routes progress.Routes
	// isDenied is set if the reader may not read the plan topic.
	isDenied bool
	// believed lists the outputs that have passed the check for credibility.
	believed []string
	// groupCheckedAt is when the reader last tried to describe the app's group, and isGroupDenied is the outcome.
	groupCheckedAt time.Time
	isGroupDenied  bool
}

type planVersion struct {
	topicID [16]byte
	end     int64
}

// Found is the result of [Directory.Find].
type Found struct {
	// Apps lists the upstream apps that the reader may watch, and Missing says why it may not watch others.
	Apps    []progress.UpstreamApp
	Missing []progress.MissingGrant
	// Unread lists the apps whose plans couldn't be read yet. Any of them may be an upstream app.
	Unread []string

	// visibleTopics counts the cluster's topics that the reader may see.
	visibleTopics int
}

// NewDirectory returns the directory for some inputs of a program. It doesn't ask the cluster yet.
func NewDirectory(c *client.Client, reader *manifest.Description, inputs []string) *Directory {
	return &Directory{client: c, reader: progress.RoutesOf(reader), inputs: inputs, plans: map[string]*knownPlan{}, samples: map[string]sample{}}
}

// Find returns the current upstream apps. The next call continues with the plans that are still unread.
func (d *Directory) Find(ctx context.Context) (found Found, err error) {
	if len(d.inputs) == 0 {
		return found, nil
	}
	ctx = client.WithScope(ctx, nil) // no stored data of the reader chooses these plans
	// List the topics that the client may see. Requests for guessed names would be denied and would fill the audit log.
	visible, err := d.client.TopicNames(ctx)
	if err == nil {
		found.Unread, err = d.readPlans(ctx, visible)
	}
	if err == nil {
		found.Apps, err = d.findCredible(ctx)
	}
	if err == nil {
		err = d.checkGrants(ctx, &found, visible)
	}
	if err != nil {
		return Found{}, fmt.Errorf("look for apps that write the inputs: %w", err)
	}
	found.visibleTopics = len(visible)
	return found, nil
}

// readPlans brings d.plans up to date, and returns the apps of which it still knows nothing. One app's plan must not hide the other apps,
// so a plan that can't be read is no error.
func (d *Directory) readPlans(ctx context.Context, visible []string) (unread []string, err error) {
	ids := slices.DeleteFunc(plan.Apps(visible), func(id string) bool {
		_, isRebuild := plan.RebuildOwner(id)
		return isRebuild || id == plan.ServingApp(d.reader.App)
	})
	maps.DeleteFunc(d.plans, func(id string, _ *knownPlan) bool { return !slices.Contains(ids, id) })
	topics, err := d.client.FindTopics(ctx, planTopics(ids))
	if err != nil {
		return nil, err
	}
	var versions map[string]planVersion
	_ = d.versionsTimeout.Try(ctx, requestTimeout, func(ctx context.Context) (err error) { // a partial result is valid
		versions, err = readVersions(ctx, d.client, topics)
		return err
	})
	if err := d.readOutdated(ctx, versions); err != nil {
		return nil, err
	}
	for _, id := range ids {
		if topic := topics[plan.ManifestTopicName(id)]; d.plans[id] == nil && topic != nil && mayHoldPlan(topic) {
			unread = append(unread, id)
		}
	}
	return unread, ctx.Err()
}

func mayHoldPlan(topic *client.Topic) bool { return len(topic.Partitions) == 1 }

// readOutdated reads the plans whose versions have changed. If one can't be read, its previous version stays in d.plans.
func (d *Directory) readOutdated(ctx context.Context, versions map[string]planVersion) error {
	var outdated []string
	for id, version := range versions {
		if known := d.plans[id]; known == nil || known.version != version || known.isDenied {
			outdated = append(outdated, id)
		}
	}
	denied, err := d.client.Denied(ctx, kmsg.ACLOperationRead, planTopics(outdated)...)
	if err != nil {
		return err
	}
	read := make([]*knownPlan, len(outdated))
	_ = d.plansTimeout.Try(ctx, requestTimeout, func(ctx context.Context) error { // a partial result is valid
		var reading errgroup.Group
		reading.SetLimit(concurrentReads)
		for i, id := range outdated {
			if slices.Contains(denied, plan.ManifestTopicName(id)) {
				read[i] = &knownPlan{isDenied: true}
				continue
			}
			reading.Go(func() error {
				read[i] = readPlan(ctx, d.client, id, versions[id])
				return ctx.Err()
			})
		}
		return reading.Wait()
	})
	for i, id := range outdated {
		if read[i] != nil {
			d.plans[id] = read[i]
		}
	}
	return nil
}

func planTopics(ids []string) (topics []string) {
	for _, id := range ids {
		topics = append(topics, plan.ManifestTopicName(id))
	}
	return topics
}

// readVersions returns the versions of some plan topics by app ID, except for those without a leader. On error, the result is partial.
func readVersions(ctx context.Context, c *client.Client, topics map[string]*client.Topic) (map[string]planVersion, error) {
	ends, err := c.EndOffsets(ctx, client.HighWatermark, topics, func(topic string, p client.PartitionState) bool {
		return p.Leader >= 0 && mayHoldPlan(topics[topic])
	})
	versions := map[string]planVersion{}
	for p, end := range ends {
		id, _ := plan.AppOfPlan(p.Topic)
		versions[id] = planVersion{topics[p.Topic].ID, end}
	}
	return versions, err
}

// readPlan returns nil if the next search should try again.
func readPlan(ctx context.Context, c *client.Client, id string, version planVersion) *knownPlan {
	other, err := plantopic.ReadOther(ctx, c, id)
	if _, isDamaged := errors.AsType[*client.UnreadableError](err); isDamaged {
		return &knownPlan{version: version}
	} else if err != nil {
		return nil
	}
	known := &knownPlan{version: version, isDenied: errors.Is(other.Unreadable, client.ErrNotAuthorized)}
	runsElsewhere := other.Record.Operation.Kind == transition.Move
	if other.Manifest != nil && !runsElsewhere {
		known.routes = progress.RoutesOf(&other.Manifest.Description)
	}
	return known
}

// findCredible returns the upstream apps, after dismissing the outputs that an app's users may not write.
func (d *Directory) findCredible(ctx context.Context) ([]progress.UpstreamApp, error) {
	for {
		var others []progress.Routes
		for _, id := range slices.Sorted(maps.Keys(d.plans)) {
			others = append(others, d.plans[id].routes)
		}
		apps := progress.FindUpstream(d.reader, d.inputs, others)
		hasDismissed, err := d.dismissFalseClaims(ctx, apps)
		if err != nil || !hasDismissed {
			return apps, err
		}
	}
}

func (d *Directory) dismissFalseClaims(ctx context.Context, apps []progress.UpstreamApp) (hasDismissed bool, err error) {
	for _, app := range apps {
		known := d.plans[app.ID]
		for output := range app.Stages {
			if slices.Contains(known.believed, output) {
				continue
			}
			isCredible, err := scope.IsCredible(ctx, d.client, app.ID, client.OnTopics(kmsg.ACLOperationWrite, output)...)
			if err != nil {
				return false, err
			}
			if isCredible {
				known.believed = append(known.believed, output)
			} else {
				known.routes.Outputs = slices.DeleteFunc(known.routes.Outputs, func(topic string) bool { return topic == output })
				hasDismissed = true
			}
		}
	}
	return hasDismissed, nil
}
