package sources

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology/source"
)

// removedBackoff gives the growing time between two checks whether the operator has cleaned up after a removed source.
var removedBackoff = pause.Backoff{First: time.Second, Longest: time.Minute}

// watchRemoved reports what removed sources have left in other systems, until nothing is left or ctx ends.
//
// The program can no longer reach such a system, so it can't tell when a replication slot has been dropped. The operator
// says so by deleting the sources' topics.
func (s *Sources) watchRemoved(ctx context.Context) {
	for interval := removedBackoff.First; ; interval = removedBackoff.Next(interval) {
		warnings, err := s.findLeftovers(ctx)
		switch {
		case err == nil:
			s.removed.Store(&warnings)
		case ctx.Err() == nil:
			s.cfg.Monitor.Seldom("removed sources", func(int) {
				s.cfg.Monitor.Log.Warn().Err(err).Msg("cannot tell whether removed sources have left anything behind; trying again")
			})
		}
		isClean := err == nil && len(warnings) == 0
		if isClean || !pause.For(ctx, interval) {
			return
		}
	}
}

// listRemoved returns the names of the sources that have a position topic, but aren't in the program.
func (s *Sources) listRemoved(ctx context.Context) (names []string, err error) {
	topics, err := s.cfg.Client.TopicNames(ctx)
	for _, topic := range topics {
		records, isPosition := strings.CutSuffix(topic, plan.PositionSuffix)
		name, isFeed := plan.FeedName(s.cfg.App, records)
		if isPosition && isFeed && !slices.ContainsFunc(s.feeds, func(f *feed) bool { return f.Name == name }) {
			names = append(names, name)
		}
	}
	return names, err
}

// findLeftovers returns a warning for each thing that removed sources have left behind, and that no current source uses.
func (s *Sources) findLeftovers(ctx context.Context) (warnings []report.SourceHealth, err error) {
	removed, err := s.listRemoved(ctx)
	if err != nil {
		return nil, err
	}
	// These maps are indexed by the leftover's ID.
	sourcesOf := map[string][]string{}
	advice := map[string]string{}
	for _, name := range removed {
		saved, _, err := readBookmark(ctx, s.cfg.Client, s.cfg.App, name)
		if errors.Is(err, errOtherApp) || errors.Is(err, source.ErrCannotResume) { // the topic only has a similar name
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read the position of source %q: %w", name, err)
		}
		id := saved.Leftover.ID
		isInUse := slices.ContainsFunc(s.feeds, func(f *feed) bool { return f.Leftover(s.cfg.App).ID == id })
		if id != "" && !isInUse {
			sourcesOf[id] = append(sourcesOf[id], name)
			advice[id] = saved.Leftover.Advice
		}
	}
	for _, id := range slices.Sorted(maps.Keys(sourcesOf)) {
		var topics []string
		for _, name := range sourcesOf[id] {
			topics = append(topics, plan.FeedTopic(s.cfg.App, name), plan.PositionTopic(s.cfg.App, name))
		}
		warning := fmt.Sprintf("the source was removed, but %s then, once you no longer need its records for a rollback, "+
			"end this warning with: leat topic delete %s", advice[id], strings.Join(topics, " "))
		warnings = append(warnings, report.SourceHealth{Source: sourcesOf[id][0], State: report.SourceRemoved, Warning: warning})
	}
	return warnings, nil
}
