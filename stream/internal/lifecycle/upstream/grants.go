package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

const (
	// deniedPause is the time between two attempts to describe a group that was denied. Each leaves an entry in the audit log.
	deniedPause = time.Minute
	// sampleLife is how long a look at an input's last records stays valid.
	sampleLife = 10 * time.Minute
	// sampledOffsets is how far before a partition's end a sample begins. The last offsets can be transaction markers.
	sampledOffsets = 16
)

// sample says whether a Leat app has written an input's last records.
type sample struct {
	takenAt   time.Time
	isFromApp bool
}

// checkGrants moves the apps that the reader may not watch to found.Missing, and adds the inputs whose writers it may not even see.
func (d *Directory) checkGrants(ctx context.Context, found *Found, visible []string) error {
	// In practice, only a permission for all topics reveals the offsets topic.
	mayHideTopics := !slices.Contains(visible, metadata.OffsetsTopic)
	var permitted []progress.UpstreamApp
	for _, app := range found.Apps {
		var grants []string
		if isDenied, err := d.isGroupDenied(ctx, app.ID); err != nil {
			return err
		} else if isDenied {
			grants = append(grants, "Describe on group "+app.ID)
		}
		unseen := slices.DeleteFunc(slices.Clone(app.Topics), func(topic string) bool { return slices.Contains(visible, topic) })
		if mayHideTopics && len(unseen) > 0 {
			grants = append(grants, "Describe on topic "+strings.Join(unseen, ", "))
		}
		if grants == nil {
			permitted = append(permitted, app)
		} else {
			found.Missing = append(found.Missing, missingFor(app, strings.Join(grants, " and ")))
		}
	}
	found.Apps = permitted

	mayHideApps := mayHideTopics || slices.ContainsFunc(slices.Collect(maps.Values(d.plans)), func(p *knownPlan) bool { return p.isDenied })
	for _, topic := range d.inputs {
		if !mayHideApps || d.knowsWriterOf(topic) || !slices.Contains(visible, topic) {
			continue
		}
		if isFromApp, err := d.isFromApp(ctx, topic); err != nil {
			return err
		} else if isFromApp {
			grants := fmt.Sprintf("Read on that app's topic %s, and Describe on its group and on the topics that it reads", plan.ManifestTopicName("APP"))
			found.Missing = append(found.Missing, progress.MissingGrant{Topic: topic, Grants: grants})
		}
	}
	return nil
}

func missingFor(app progress.UpstreamApp, grants string) progress.MissingGrant {
	return progress.MissingGrant{Topic: slices.Min(slices.Collect(maps.Keys(app.Stages))), App: app.ID, Grants: grants}
}

func (d *Directory) isGroupDenied(ctx context.Context, app string) (bool, error) {
	known := d.plans[app]
	isDue := known.groupCheckedAt.IsZero() || (known.isGroupDenied && time.Since(known.groupCheckedAt) >= deniedPause)
	if !isDue {
		return known.isGroupDenied, nil
	}
	_, err := d.client.CommittedSoFar(ctx, app, nil)
	known.isGroupDenied = errors.Is(err, client.ErrNotAuthorized)
	if err != nil && !known.isGroupDenied {
		return false, err
	}
	known.groupCheckedAt = time.Now()
	return known.isGroupDenied, nil
}

func (d *Directory) knowsWriterOf(topic string) bool {
	for _, known := range d.plans {
		if slices.Contains(known.routes.Outputs, topic) {
			return true
		}
	}
	return slices.Contains(d.reader.Outputs, topic)
}

// isFromApp reports whether the last records of an input's longest partition have the time header, which only Leat apps write.
func (d *Directory) isFromApp(ctx context.Context, name string) (bool, error) {
	if last := d.samples[name]; time.Since(last.takenAt) < sampleLife {
		return last.isFromApp, nil
	}
	topics, err := d.client.Topics(ctx, name)
	if err != nil {
		return false, err
	}
	ends, err := d.client.EndOffsets(ctx, client.HighWatermark, topics, func(_ string, p client.PartitionState) bool { return p.Leader >= 0 })
	if err != nil {
		return false, err
	}
	peek := client.Peek{Topic: topics[name], Uncommitted: true}
	for p, end := range ends {
		if end > peek.To {
			peek.Partition = p.Partition
			peek.To = end
		}
	}
	var taken sample
	for peek.From = max(0, peek.To-sampledOffsets); peek.From < peek.To && err == nil; {
		taken.takenAt = time.Now()
		peek.From, err = d.client.Peek(ctx, peek, func(r *plan.Record) bool {
			taken.isFromApp = plan.HasHandover(r.Headers)
			return true
		})
	}
	if ctx.Err() != nil { // the tasks report any other reason why they can't read their input
		return false, ctx.Err()
	}
	d.samples[name] = taken
	return taken.isFromApp, nil
}
