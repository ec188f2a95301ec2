package rescue

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics"
)

// checkTimeout limits the check of one topic. A check that gets no answer changes nothing.
const checkTimeout = 5 * time.Second

// Config configures a [Guard].
type Config struct {
	Program
	Cluster Cluster
	IDs     *topics.IDs
	Monitor *monitor.Monitor
	Copies  *Copies
	// Settle is startup.Deployer.Settle, which creates missing topics.
	Settle func(ctx context.Context, hasTasks, wasAway bool) error
	// Halt is called after each check that finds a loss. It must make all workers and standbys close their stores. Resume
	// is called if the original topics are back, for example because a broker had only been slow to list them.
	Halt, Resume func()
}

// Guard watches a running process's events topics and vaults, and halts the process while one is lost. It is safe for
// concurrent use, except for [Guard.Settle].
type Guard struct {
	cfg     Config
	started time.Time
	// Only Settle sets isPinned and isRecorded.
	isPinned   atomic.Bool
	isRecorded bool

	// checking is held during a check, so that Halt and Resume are called in order.
	checking *semaphore.Weighted
	mu       sync.Mutex
	losses   map[string]*catalog.Loss // by topic; replaced but never modified
	// gaps holds the losses that a probe can't see, and lossy holds the result of each topic's last settings check.
	gaps  map[string]*catalog.Loss
	lossy map[string]error
}

// NewGuard returns a Guard. It does not ask the cluster yet.
func NewGuard(cfg Config) *Guard {
	return &Guard{
		cfg: cfg, started: time.Now(), checking: semaphore.NewWeighted(1),
		gaps: map[string]*catalog.Loss{}, lossy: map[string]error{},
	}
}

// Recheck repeats the checks of a process's start.
func (g *Guard) Recheck(ctx context.Context) error {
	return cmp.Or(g.cfg.checkCluster(ctx), CheckReader(ctx, g.cfg.Program))
}

// Settle calls Config.Settle unless a topic is lost. It then pins the events topics' IDs, and records them in the
// catalogs. A process that has settled before ignores the loss here, because an error would remove it from its group.
func (g *Guard) Settle(ctx context.Context, hasTasks, wasAway bool) error {
	// After its first call, Config.Settle does nothing unless the process was away or is getting its first tasks. Other
	// rebalances therefore need no check. If the topic vanishes after the check, the pinned ID exposes any replacement.
	mayCreateTopics := wasAway || (hasTasks && !g.isRecorded)
	if !g.isPinned.Load() {
		// Check again, because the process may have waited long for its group.
		if err := g.Recheck(ctx); err != nil {
			return err
		}
	} else if mayCreateTopics && g.check(ctx) {
		return nil
	}
	if err := g.cfg.Settle(ctx, hasTasks, wasAway); err != nil {
		return err
	}
	if !g.isPinned.Load() {
		if err := g.pin(ctx); err != nil {
			return err
		}
		g.isPinned.Store(true)
	}
	if !hasTasks || g.isRecorded {
		return nil
	}
	for _, o := range g.cfg.own() {
		id, _ := g.cfg.IDs.Pinned(o.Topic)
		if err := o.Record(ctx, g.cfg.Client, plantopic.TopicID(id)); err != nil {
			return err
		}
		if err := g.recordStores(ctx, o.Name); err != nil {
			return err
		}
	}
	g.isRecorded = true
	return nil
}

func (g *Guard) recordStores(ctx context.Context, entity string) error {
	if err := g.cfg.checkStores(ctx, entity); err != nil {
		return err
	}
	return catalog.RecordStores(ctx, g.cfg.Client, entity)
}

func (g *Guard) pin(ctx context.Context) error {
	for _, o := range g.cfg.used() {
		found, err := g.cfg.Client.NeededTopics(ctx, o.Topic)
		if err != nil {
			return err
		}
		if found[o.Topic] == nil {
			return &catalog.Loss{Original: o, Damage: catalog.Deleted}
		}
		g.cfg.IDs.Pin(found[o.Topic])
	}
	return nil
}

// Watch checks the topics at an interval until ctx ends. servesKeys says whether the query port would serve a lost
// vault's keys. If it wouldn't, Watch warns as soon as the process has a vault, because the fix needs a restart.
func (g *Guard) Watch(ctx context.Context, interval time.Duration, servesKeys bool) {
	// A search for gaps can take long, and must not delay the other checks.
	defer background.Go(ctx, func(ctx context.Context) { g.watchSettings(ctx, checksPerSettings*interval) })()
	marked := map[*Vault]bool{}
	mustWarn := !servesKeys
	for {
		if mustWarn && len(g.vaults()) > 0 {
			mustWarn = false
			g.cfg.Monitor.Log.Warn().Msg("if the vault's topic is ever lost, an export won't be able to fetch the keys from this process: " +
				"give it a query port with credentials (LEAT_QUERY_TOKEN or Config.Query.Token)")
		}
		if !pause.For(ctx, interval) {
			return
		}
		g.update(ctx)
		g.markVaults(ctx, marked)
	}
}

// check asks the cluster about all topics, halts or resumes the process, and reports whether a topic is lost.
func (g *Guard) check(ctx context.Context) bool {
	for _, v := range g.vaults() {
		v.Check(ctx)
	}
	return g.update(ctx)
}

// update is like check, but relies on the vaults' own periodic checks.
func (g *Guard) update(ctx context.Context) bool {
	if err := g.checking.Acquire(ctx, 1); err != nil {
		return len(g.currentLosses()) > 0
	}
	defer g.checking.Release(1)
	before := g.currentLosses()
	now, isCertain := g.findLosses(ctx, before)
	g.mu.Lock()
	g.losses = now
	g.mu.Unlock()

	m := g.cfg.Monitor
	switch {
	case len(now) > 0:
		g.cfg.Halt()
	case len(before) > 0:
		m.Log.Info().Msg("the original topics are back, so the process continues")
		g.cfg.Resume()
	case isCertain:
		g.cfg.Copies.dropClosedBefore(time.Now().Add(-keepInMemory))
	}
	for topic, loss := range now {
		if before[topic] == nil {
			m.Log.Error().Err(loss).Str("topic", topic).Msg("a topic that can't be recomputed is lost, so processing has stopped: don't restart this process")
			m.Report(loss)
		}
	}
	return len(now) > 0
}

// findLosses returns the lost topics. If the cluster doesn't answer for a topic, its previous result stands, and
// isCertain is false.
func (g *Guard) findLosses(ctx context.Context, before map[string]*catalog.Loss) (now map[string]*catalog.Loss, isCertain bool) {
	now = map[string]*catalog.Loss{}
	isCertain = true
	for _, o := range g.cfg.used() {
		err := g.probe(ctx, o)
		loss, isLost := errors.AsType[*catalog.Loss](err)
		if err != nil && !isLost {
			g.cfg.Monitor.Log.Debug().Err(err).Str("topic", o.Topic).Msg("checking an events topic failed; trying again")
			isCertain = false
			loss = before[o.Topic]
		}
		if loss != nil {
			now[o.Topic] = loss
		}
	}
	for _, v := range g.vaults() {
		if loss := v.Loss(); loss != nil && loss.Damage != catalog.Restored { // after a restore, the process ends in order to start again
			now[v.Topic] = loss
		}
	}
	return now, isCertain
}

func (g *Guard) probe(ctx context.Context, o catalog.Original) error {
	g.mu.Lock()
	loss := g.gaps[o.Topic]
	g.mu.Unlock()
	if loss != nil {
		return loss
	}
	id, isPinned := g.cfg.IDs.Pinned(o.Topic)
	if !isPinned {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if slices.Contains(g.cfg.own(), o) {
		return o.Probe(ctx, g.cfg.Client, plantopic.TopicID(id))
	}
	_, err := o.Find(ctx, g.cfg.Client, plantopic.TopicID(id)) // a reader may use a mirror that expires old events
	return err
}

func (g *Guard) vaults() []*Vault { return VaultsOf(g.cfg.App, g.cfg.Cluster, g.started) }

func (g *Guard) currentLosses() map[string]*catalog.Loss {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.losses
}

// IsHalted reports whether the last check has found a loss.
func (g *Guard) IsHalted() bool { return len(g.currentLosses()) > 0 }

// Outlast postpones a fatal error for as long as a topic is lost. It returns nil if ctx ends first.
func (g *Guard) Outlast(ctx context.Context, fatal error) error {
	if !g.check(ctx) {
		return fatal
	}
	g.cfg.Monitor.Log.Error().Err(fatal).Msg("the process stays alive despite an error, because it may hold the last copy of a lost topic")
	for g.IsHalted() {
		if !pause.For(ctx, time.Second) {
			return nil
		}
	}
	return fatal
}

// Problems returns the lost topics, the settings that would lose records, and the events that were set aside.
func (g *Guard) Problems() []status.Problem {
	problems := g.cfg.Copies.problems()
	for topic, loss := range g.currentLosses() {
		problems = append(problems, status.Problem{Kind: status.LostTopic, Subject: topic, Detail: loss.Error()})
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for topic, risk := range g.lossy {
		if risk != nil {
			problems = append(problems, status.Problem{Kind: status.LossySettings, Subject: topic, Detail: risk.Error()})
		}
	}
	return problems
}

// Copy is what a process holds of a lost topic.
type Copy struct {
	// IsSecret is set if the copy contains encryption keys.
	IsSecret bool
	// Write writes the copy in the format of an export. It is nil if the topic isn't lost, or if the process only reads it.
	Write func(io.Writer) error
	// Lost holds the [catalog.Original.Name] of every topic that the process has lost.
	Lost []string
}

// CopyOf returns the process's copy of a topic.
func (g *Guard) CopyOf(ctx context.Context, topic string) (held Copy) {
	for _, o := range g.cfg.own() {
		if o.Topic == topic && g.currentLosses()[topic] == nil { // the export may have just found gaps
			g.noteGaps(catalog.CheckEvents(ctx, g.cfg.Client, o.Name, g.cfg.App))
		}
	}
	g.check(ctx)
	losses := g.currentLosses()
	for _, loss := range losses {
		held.Lost = append(held.Lost, loss.Name)
	}
	switch loss := losses[topic]; {
	case loss == nil:
	case slices.Contains(g.cfg.own(), loss.Original):
		held.Write = func(w io.Writer) error {
			return g.cfg.Copies.eachEvent(ctx, loss.Name, func(event []byte) error { return eventlog.WriteLine(w, event) })
		}
	case loss.Original == catalog.VaultIn(topic):
		held.IsSecret = true
		held.Write = func(w io.Writer) error { return WriteLost(ctx, w, g.vaults(), topic) }
	}
	return held
}
