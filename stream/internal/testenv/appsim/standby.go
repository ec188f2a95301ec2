package appsim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// appStandby follows the changelogs of a task that runs in another process.
type appStandby struct {
	p      *appProcess
	id     plan.TaskID
	warmUp bool // the task moves here when the standby has caught up
	stores []*changelog.Store

	job    *job
	cancel context.CancelFunc
	wake   *brokersim.Bell
}

// keepStandbys starts and stops standbys to match wanted. If a standby's task has been assigned to this process, its
// stores stay open for [appProcess.promote].
func (p *appProcess) keepStandbys(wanted []assign.Standby, placed assign.Placement) {
	for _, id := range p.app.layout.Tasks {
		n := slices.IndexFunc(wanted, func(w assign.Standby) bool { return w.Task == id })
		if b := p.standbys[id]; b != nil && (n < 0 || b.job.done) {
			b.cancel()
			b.wake.Ring()
			b.job.Wait()
			if _, comes := placed[id]; !comes || len(b.stores) < len(p.app.plan.Of(id).Logged()) {
				b.close()
			}
		}
		if n < 0 {
			continue
		}
		if p.standbys[id] == nil {
			ctx, cancel := context.WithCancel(context.Background())
			b := &appStandby{p: p, id: id, cancel: cancel, wake: p.s.NewBell()}
			b.job = p.startJob(func() { b.must(b.follow(ctx)) })
			p.standbys[id] = b
		}
		p.standbys[id].warmUp = wanted[n].WarmUp
	}
}

// promote implements worker.Config.Standby.
func (p *appProcess) promote(id plan.TaskID) []*changelog.Store {
	b := p.standbys[id]
	if b == nil {
		return nil
	}
	p.app.c.stats.StandbysPromoted++
	delete(p.standbys, id)
	return b.stores
}

// follow opens the stores and applies new records until ctx ends.
func (b *appStandby) follow(ctx context.Context) error {
	p := b.p
	s := b.p.s
	var feeds []*appFeed
	for _, spec := range p.app.plan.Of(b.id).Logged() {
		store, err := p.cfg.OpenStore(ctx, b.id, spec)
		if err != nil {
			return err
		}
		next, _, _ := store.RestoreFrom()
		feed := p.fetch(fromKafka(p.cfg.Changelog(b.id, spec)), next, b.wake)
		defer feed.Close()
		b.stores = append(b.stores, store)
		feeds = append(feeds, feed)
	}
	for askAt := s.Elapsed(); ctx.Err() == nil; b.wake.Wait() {
		for i, feed := range feeds {
			chunk, err := feed.Next()
			if chunk != nil {
				err = b.stores[i].Follow(chunk.Records, chunk.Next, chunk.LeaderEpoch)
			}
			if err == nil && s.Chance(100) {
				err = b.stores[i].Keep(context.Background())
			}
			if err != nil {
				return err
			}
		}
		if b.warmUp && s.Elapsed() >= askAt && !slices.ContainsFunc(feeds, func(f *appFeed) bool { return !f.caughtUp }) {
			p.rejoin = true
			askAt = s.Elapsed() + 10*time.Second
		}
	}
	return nil
}

// reached returns the sum of the changelog offsets that the stores have been restored to.
func (b *appStandby) reached() (sum uint64) {
	for _, store := range b.stores {
		next, _, _ := store.RestoreFrom()
		sum += uint64(next)
	}
	return sum
}

func (b *appStandby) close() {
	for _, store := range b.stores {
		b.must(errors.Join(store.Keep(context.Background()), store.Close()))
	}
	delete(b.p.standbys, b.id)
}

func (b *appStandby) must(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		b.p.app.c.Fail("I7: the standby of task %v in process %s has failed: %v", b.id, b.p.name, err)
	}
}
