package placement

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	err       error
	note      keys.Note

	isAnnounced atomic.Bool
	// The group's goroutine looks for copies of the record again at searchAt, after a pause that doubles each time.
	searchAt time.Time
	pause    time.Duration
}

// stopAt holds the group's tasks until a stray is skipped, or turns out to be a heartbeat. v is the view that has found it.
func (g *group) stopAt(v *view, p client.Partition, r *plan.Record) {
	s := &stop{stray: stray{p, r.Offset}, key: keys.IDOf(r.Key), timestamp: r.Timestamp}
	s.err = g.explain(v.rule, s.stray)
	s.note = keys.Note{Input: v.rule.For(p.Topic).Input, Stray: &keys.Stray{Group: v.rule.Group(), Partition: p.Partition, Offset: r.Offset}}
	g.change(func() {
		isCurrent := g.currentView().rule.Group().Equal(v.rule.Group())
		if known := g.strays[p]; isCurrent && (known == nil || s.offset < known.offset) {
			g.strays[p] = s
			wake.Up(g.wake)
		}
	})
}

// explain says what is wrong with a stray, and what to do.
func (g *group) explain(rule *keys.Rule, s stray) error {
	in := rule.For(s.partition.Topic)
	why := "contradicts the partitions of earlier keys"
	if hash := rule.Hash(); hash != "" && !in.AllowsExceptions() {
		why = fmt.Sprintf("isn't where the hash %s puts it among %d partitions", hash, in.Partitions)
	}
	harm := "split the key's state between two tasks"
	if g.isJoin {
		harm = "make a join miss matches"
	}
	topics := in.ToRepartition()
	froms := "the From of topic " + topics[0]
	if len(topics) > 1 {
		froms = "each From of the topics " + strings.Join(topics, " and ")
	}
	outcome := "continue without a loss"
	if !in.UsesMurmur2() {
		outcome = "rebuild the affected stores and continue (preview that with --plan)"
	}
	skip := fmt.Sprintf("leat app skip %s %s %d %d-%[4]d", g.cfg.App, in.Topic, s.partition.Partition, s.offset)
	return fmt.Errorf("the app has stopped before the record at %s@%d, whose key %s, which would %s: "+
		"add topology.PartitionedBy(topology.OtherHash) to %s, and the app will %s; or give up this record with `%s`",
		s.partition, s.offset, why, harm, froms, outcome, skip)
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
	return slices.DeleteFunc(g.stops(), func(s *stop) bool { return !s.isAnnounced.Load() })
}

// err describes the first announced stop, or returns nil.
func (g *group) err() error {
	if stops := g.announcedStops(); len(stops) > 0 {
		return stops[0].err
	}
	return nil
}

// examineStops ends the stops at heartbeats, and announces the others after a second look.
func (g *group) examineStops(ctx context.Context) {
	looking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, s := range g.stops() {
		rule := g.currentView().rule.For(s.partition.Topic)
		if rule == nil || rule.IsHeartbeat(s.key) || time.Now().Before(s.searchAt) {
			continue
		}
		if rule.TakesHeartbeats() && g.isCopied(looking, rule.Input, s) {
			g.refresh(ctx, keys.Note{Input: rule.Input, Heartbeats: []uint64{s.key}})
		} else if s.pause > 0 {
			g.announce(ctx, s)
		}
		s.pause = min(max(2*s.pause, copyDelay), copyRetry)
		s.searchAt = time.Now().Add(s.pause)
	}
	g.endStops(func(s *stop) bool {
		rule := g.currentView().rule.For(s.partition.Topic)
		return rule == nil || rule.IsHeartbeat(s.key)
	})
}

// announce tells the other processes and the user about a stop, once.
func (g *group) announce(ctx context.Context, s *stop) {
	if s.isAnnounced.Load() {
		return
	}
	if !slices.Contains(g.currentView().announced, s.stray) {
		g.refresh(ctx, s.note)
	}
	s.isAnnounced.Store(true)
	g.report()
	g.cfg.Monitor.Log.Error().Err(s.err).Stringer("partition", s.partition).Msg("a key is in the wrong partition, so its readers have stopped")
	g.cfg.Monitor.Report(s.err)
}

// endStops ends some of the stops.
func (g *group) endStops(isOver func(*stop) bool) {
	hasEnded := false
	g.change(func() {
		before := len(g.strays)
		maps.DeleteFunc(g.strays, func(_ client.Partition, s *stop) bool { return isOver(s) })
		hasEnded = len(g.strays) < before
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
			problems = append(problems, status.Problem{Kind: status.MisplacedKeys, Subject: s.partition.Topic, Detail: s.err.Error()})
		}
	}
	g.cfg.Monitor.SetProblems("keys of "+g.inputs[0].Name, problems...)
}

// reviewStops ends the stops whose strays may be skipped, or that another version of the app has processed.
func (g *group) reviewStops(ctx context.Context) {
	g.refresh(ctx)
	committed := g.readCommitted(ctx)
	skips := g.currentView().skips
	g.endStops(func(s *stop) bool {
		isSkipped := s.isAnnounced.Load() && skips.Covers(s.partition, s.offset) // rebuilds skip only what has been announced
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
