package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// life finds out whether an upstream app runs, and since when it hasn't.
type life struct {
	progress.UpstreamLife
	// isOutdated asks for a refresh even if the app gives no reason for one. refreshedAt is when the last refresh ended.
	isOutdated  bool
	refreshedAt time.Time

	// stored is what the plan topic said at version.
	stored  plantopic.Life
	version planVersion
	// hadMembers is set if the app had a process at the last refresh.
	hadMembers bool
	// lastSign is the latest wall time at which the app is known to have had a process, or at which the reader found it gone.
	lastSign int64
}

// noteCommits takes the app's commits as signs of life.
func (l *life) noteCommits(s *progress.Snapshot) {
	for _, partitions := range s.Topics {
		for _, p := range partitions {
			l.lastSign = max(l.lastSign, time.Unix(p.Checkpoint.Provenance.At, 0).UnixMilli())
		}
	}
}

// refresh updates the UpstreamLife, unless it is recent.
func (l *life) refresh(ctx context.Context, cfg *Config, app string) error {
	if !l.isOutdated && time.Since(l.refreshedAt) < stalledAfter {
		return nil
	}
	if err := l.readStored(ctx, cfg.Client, app); err != nil {
		return err
	}
	group, err := cfg.Client.DescribeGroup(ctx, app)
	if err != nil && !errors.Is(err, client.ErrUnknownGroup) {
		return err
	}
	hasMembers := err == nil && len(group.Members) > 0
	if hasMembers || l.hadMembers {
		l.lastSign = cfg.Now().UnixMilli()
	}
	l.hadMembers = hasMembers
	l.isOutdated = false
	l.refreshedAt = time.Now()

	l.UpstreamLife = progress.UpstreamLife{Ended: l.stored.Ended}
	switch {
	case hasMembers:
	case l.stored.Intent == plantopic.NoIntent: // the app has stored its plan, and has yet to complete its first start
		l.StoppedAt = max(l.lastSign, l.stored.WrittenTime.UnixMilli())
	case l.stored.Intent == plantopic.Stopped:
		l.StoppedAt = l.stored.IntentTime.UnixMilli()
	default: // a killed process can't say when it died
		l.StoppedAt = max(l.lastSign, l.stored.IntentTime.UnixMilli())
	}
	return nil
}

func (l *life) readStored(ctx context.Context, c *client.Client, app string) error {
	topics, err := c.FindTopics(ctx, planTopics([]string{app}))
	if err != nil {
		return err
	}
	versions, err := readVersions(ctx, c, topics)
	version, isKnown := versions[app]
	if err != nil || !isKnown || version == l.version {
		return err
	}
	stored, err := plantopic.ReadLife(ctx, c, app)
	if err != nil {
		return err
	}
	l.stored = stored
	l.version = version
	return nil
}
