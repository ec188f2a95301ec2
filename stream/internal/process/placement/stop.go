package placement

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

const (
	// copyDelay is how long a stop stays unannounced, in case it is a heartbeat whose other copies are still on their way.
	copyDelay = checkInterval
	// copyRetry is the longest time between two searches for such copies, which an outage can delay further.
	copyRetry = 30 * time.Second
)

// stop is a stray at which a group has stopped.
type stop struct {
	stray
	// key is the record's [keys.Sighting.Key].
	key       uint64
	timestamp int64
	// fitsHash is set if the record is where the adopted hash puts it. Its key's earlier records then weren't.
	fitsHash bool
	// rule is the one that has refused the record.
	rule *keys.Rule

	// advice is nil until the stop has been announced.
	advice atomic.Pointer[error]
	// The group's goroutine looks for copies of the record again at searchAt, after a pause that doubles each time.
	searchAt time.Time
	pause    time.Duration
}

func (s *stop) isAnnounced() bool { return s.advice.Load() != nil }

// err describes an announced stop.
func (s *stop) err() error { return *s.advice.Load() }

func (s *stop) note() keys.Note {
	position := &keys.Stray{Group: s.rule.Group(), Partition: s.partition.Partition, Offset: s.offset}
	return keys.Note{Input: s.rule.For(s.partition.Topic).Input, Stray: position}
}

// stopAt holds the group's tasks until a stray is skipped, or turns out to be a heartbeat. v is the view that has found it.
func (g *group) stopAt(v *view, p client.Partition, r *plan.Record) {
	s := &stop{stray: stray{p, r.Offset}, key: keys.IDOf(r.Key), timestamp: r.Timestamp, rule: v.rule}
	home, hasHash := v.rule.For(p.Topic).Home(r.Key)
	s.fitsHash = hasHash && home == p.Partition
	g.change(func() {
		isCurrent := g.currentView().rule.Group().Equal(v.rule.Group())
		if known := g.strays[p]; isCurrent && (known == nil || s.offset < known.offset) {
			g.strays[p] = s
			wake.Up(g.wake)
		}
	})
}

// stops returns the current stops, by partition.
func (g *group) stops() (stops []*stop) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range slices.SortedFunc(maps.Keys(g.strays), client.Partition.Compare) {
		stops = append(stops, g.strays[p])
	}
	return stops
}

func (g *group) isStopped() bool { return len(g.stops()) > 0 }

// announcedStops leaves out the stops that may yet turn out to be heartbeats.
func (g *group) announcedStops() []*stop {
	return slices.DeleteFunc(g.stops(), func(s *stop) bool { return !s.isAnnounced() })
}

// err describes the first announced stop, or returns nil.
func (g *group) err() error {
	if stops := g.announcedStops(); len(stops) > 0 {
		return stops[0].err()
	}
	return nil
}

// examineStops ends the stops at heartbeats, and announces the others after a second look.
func (g *group) examineStops(ctx context.Context) {
	looking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var confirmed []*stop
	for _, s := range g.stops() {
		rule := g.currentView().rule.For(s.partition.Topic)
		if rule == nil || rule.IsHeartbeat(s.key) || time.Now().Before(s.searchAt) {
			continue
		}
		if rule.TakesHeartbeats() && g.isCopied(looking, rule.Input, s) {
			g.refresh(ctx, keys.Note{Input: rule.Input, Heartbeats: []uint64{s.key}})
		} else if s.pause > 0 {
			confirmed = append(confirmed, s)
		}
		s.pause = min(max(2*s.pause, copyDelay), copyRetry)
		s.searchAt = time.Now().Add(s.pause)
	}
	if len(confirmed) > 0 {
		g.announce(ctx, confirmed)
	}
	g.endStops(func(s *stop) bool {
		rule := g.currentView().rule.For(s.partition.Topic)
		return rule == nil || rule.IsHeartbeat(s.key)
	})
}

// announce tells the other processes and the user about stops. For those that it has announced before, it updates the advice.
func (g *group) announce(ctx context.Context, stops []*stop) {
	if g.survey == nil {
		g.survey = newSurvey()
	}
	for _, s := range stops {
		g.survey.add(s.rule, s.partition.Topic)
		if !s.isAnnounced() && !slices.Contains(g.currentView().announced, s.stray) {
			g.refresh(ctx, s.note())
		}
	}
	err := g.survey.advance(ctx, g.guard, g.currentView())
	g.warn(ctx, err, "some unread input can't be read, so the advice on misplaced keys may not name every topic yet")
	for _, s := range stops {
		advice := g.explain(s, g.survey.toRepartition())
		previous := s.advice.Swap(&advice)
		if previous == nil || (*previous).Error() != advice.Error() {
			g.report()
			g.cfg.Monitor.Log.Error().Err(advice).Stringer("partition", s.partition).Msg("a key is in the wrong partition, so its readers have stopped")
			g.cfg.Monitor.Report(advice)
		}
		if g.cfg.Deploy != nil {
			g.cfg.Monitor.Fail(advice)
		}
	}
}

// endStops ends some of the stops.
func (g *group) endStops(isOver func(*stop) bool) {
	hasEnded := false
	g.change(func() {
		before := len(g.strays)
		maps.DeleteFunc(g.strays, func(_ client.Partition, s *stop) bool { return isOver(s) })
		hasEnded = len(g.strays) < before
		if hasEnded || before == 0 { // a skip or a new topic may have made the findings obsolete
			g.survey = nil
		}
		if hasEnded { // more strays may follow
			g.coverage.restart()
		}
	})
	if hasEnded {
		g.report()
	}
}

// report updates the process's problems, with one for each topic that has strays.
func (g *group) report() {
	var problems []status.Problem
	for _, s := range g.announcedStops() {
		if len(problems) == 0 || problems[len(problems)-1].Subject != s.partition.Topic {
			problems = append(problems, status.Problem{Kind: status.MisplacedKeys, Subject: s.partition.Topic, Detail: s.err().Error()})
		}
	}
	g.cfg.Monitor.SetProblems("keys of "+g.inputs[0].Name, problems...)
}

// reviewStops ends the stops whose strays may be skipped, or that another version of the app has processed.
func (g *group) reviewStops(ctx context.Context) {
	g.refresh(ctx)
	committed := g.readCommitted(ctx, g.currentView().rule.Group().Inputs...)
	skips := g.currentView().skips
	g.endStops(func(s *stop) bool {
		isSkipped := s.isAnnounced() && skips.Covers(s.partition, s.offset) // rebuilds skip only what has been announced
		return isSkipped || s.offset < committed[s.partition]
	})
}

// followAnnounced stops at the strays that other processes have reported. It reads each of them first, because retention may have
// deleted it since.
func (g *group) followAnnounced(ctx context.Context, committed map[client.Partition]int64) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	v := g.currentView()
	var failed []error
	for _, s := range v.announced {
		if s.offset < committed[s.partition] || v.skips.Covers(s.partition, s.offset) {
			continue
		}
		failed = append(failed, g.cfg.Client.ReadCommitted(ctx, s.partition, s.offset, s.offset+1, func(r *plan.Record) error {
			if v.rule.For(s.partition.Topic).Judge(s.partition.Partition, r) == keys.Misplaced {
				g.stopAt(v, s.partition, r)
			}
			return nil
		}))
	}
	return errors.Join(failed...)
}
