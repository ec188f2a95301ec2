package placement

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// stop is a stray at which a group has stopped. Only isAnnounced changes, and only in the group's goroutine.
type stop struct {
	stray
	err         error
	note        keys.Note
	isAnnounced bool
}

// stopAt holds the group's tasks until a stray is skipped. v is the view that has found it.
func (g *group) stopAt(v *view, s stray) {
	note := keys.Note{Input: v.rule.For(s.partition.Topic).Input, Stray: &keys.Stray{Group: v.rule.Group(), Partition: s.partition.Partition, Offset: s.offset}}
	g.change(func() {
		if known := g.strays[s.partition]; known == nil || s.offset < known.offset {
			g.strays[s.partition] = &stop{stray: s, err: g.explain(v.rule, s), note: note}
			wake.Up(g.wake)
		}
	})
}

// explain says what is wrong with a stray, and what to do.
func (g *group) explain(rule *keys.Rule, s stray) error {
	in := rule.For(s.partition.Topic)
	why := "contradicts the partitions of earlier keys"
	if hash := rule.Hash(); hash != "" {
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

// err describes the first stop, or returns nil.
func (g *group) err() error {
	if stops := g.stops(); len(stops) > 0 {
		return stops[0].err
	}
	return nil
}

// announceStops tells the other processes and the user about new stops.
func (g *group) announceStops(ctx context.Context) {
	for _, s := range g.stops() {
		if s.isAnnounced {
			continue
		}
		s.isAnnounced = true
		if !slices.Contains(g.currentView().announced, s.stray) {
			g.refresh(ctx, s.note)
		}
		g.report()
		g.cfg.Monitor.Log.Error().Err(s.err).Stringer("partition", s.partition).Msg("a key is in the wrong partition, so its readers have stopped")
		g.cfg.Monitor.Report(s.err)
	}
}

// report updates the process's problems, with one for each topic that has strays.
func (g *group) report() {
	var problems []status.Problem
	for _, s := range g.stops() {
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
	g.change(func() {
		maps.DeleteFunc(g.strays, func(p client.Partition, s *stop) bool { return skips.Covers(p, s.offset) || s.offset < committed[p] })
		if g.isJoin { // more strays may follow
			g.coverage.restart()
		}
	})
	g.report()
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
				g.stopAt(v, s)
			}
			return nil
		}))
	}
	return errors.Join(failed...)
}
