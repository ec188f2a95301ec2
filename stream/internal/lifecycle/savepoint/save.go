package savepoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// Config has what both a save and a restore need.
type Config struct {
	// App can be "" for a restore.
	App, Dir string
	Client   *client.Client
	Log      zerolog.Logger
	DryRun   bool
	// Named is what the operator has named. Each app's program comes from [scope.ProgramOf].
	Named scope.Named
	// These come from stream.Config.
	AcceptLostRecords  bool
	AcceptDuplicatesIn []string
	Codec              record.Codec
	ReplicationFactor  int16
	// Connect returns another client. A save needs one for each app that it pauses.
	Connect func() (*client.Client, error)
}

func (c Config) target(app string) offline.App {
	return offline.App{ID: app, Client: c.Client, Log: c.Log, Writer: offline.WriterConfig{Codec: c.Codec}, Replication: c.ReplicationFactor}
}

// Scope selects the contents of a savepoint. Its fields are documented at admin.SaveOptions.
type Scope struct {
	Retire, WholeTopics, WholeCluster bool
	Apps, Topics                      []string
}

func (t *topic) report() report.SavedTopic {
	records, bytes := t.size()
	return report.SavedTopic{Topic: t.Name, Kind: string(t.Kind), Records: records, Bytes: bytes}
}

// save is a Save in progress.
type save struct {
	Config
	Scope
	findings
	// vaults and copies outlast the passes.
	vaults map[topicKey]*vaultScan
	copies map[partKey]*partCopy
	scopes scopes
	// leftOut has the reason for each further app that an earlier attempt has failed to save.
	leftOut map[string]error
	// initial has the cluster's topics as the first attempt has found them. A topic is nil if its deletion has failed an attempt.
	initial map[string]*client.Topic
	// files counts the file names that have been used.
	files atomic.Int64
}

// findings is the result of one survey.
type findings struct {
	index
	// found holds all of the cluster's topics. skips lists the damaged batches that the apps may skip.
	found  map[string]*client.Topic
	skips  plantopic.Skips
	whole  map[string]bool   // topics that are saved in full
	events map[string]string // entities' event topics, and their apps
	// fed maps each topic that a source writes to its app.
	fed map[string]string
	// loss is set if records that an app needs seem to be lost. That is only certain if the app hasn't advanced since.
	loss     error
	warnings []string
}

// topicKey identifies a topic, even on a cluster without topic IDs.
type topicKey struct {
	name string
	id   [16]byte
}

// appError is a failure that concerns only one of the apps.
type appError struct {
	app string
	error
}

func (e appError) Unwrap() error { return e.error }

// Save writes a savepoint. If a further app can't be saved, Save starts over without it, so that one tenant can't cost the others
// their savepoint. It then returns an error, although the savepoint is usable. A move is all or nothing, so it fails instead.
func Save(ctx context.Context, cfg Config, contents Scope) (report.Save, error) {
	cfg.Named.Topics = slices.Concat(cfg.Named.Topics, contents.Topics)
	if contents.WholeTopics {
		cfg.Named.Purpose = scope.ReadOutputs
	}
	leftOut := map[string]error{}
	initial, err := cfg.Client.Topics(ctx)
	if err != nil {
		return report.Save{}, err
	}
	for {
		s := &save{Config: cfg, Scope: contents, vaults: map[topicKey]*vaultScan{}, copies: map[partKey]*partCopy{}, scopes: scopes{}, leftOut: leftOut}
		s.initial = initial
		err := s.run(ctx)
		failed, isOneApp := errors.AsType[appError](err)
		switch {
		case err == nil:
			return s.result()
		case s.forgetDeleted(ctx): // start over without those topics
		case !isOneApp || failed.app == cfg.App || ctx.Err() != nil:
			return report.Save{}, err
		case contents.Retire:
			return report.Save{}, fmt.Errorf("no app was retired, because app %s can't be saved: %w", failed.app, err)
		default:
			leftOut[failed.app] = failed
		}
	}
}

// forgetDeleted reports whether a failed attempt is worth repeating, because one of its topics has been deleted that no app has claimed,
// or that a prune may remove. Each topic counts only once, so a tenant can't keep a save going by recreating one.
func (s *save) forgetDeleted(ctx context.Context) (isAnyDeleted bool) {
	found, err := s.Client.Topics(ctx)
	for _, t := range s.index.Topics {
		isDispensable := t.App == "" || t.Kind.isOwn()
		isDeleted := err == nil && !isSameTopic(s.initial[t.Name], found[t.Name]) // if in doubt, the attempt's own error stands
		if isDispensable && isDeleted && s.initial[t.Name] != nil {
			s.initial[t.Name] = nil
			isAnyDeleted = true
		}
	}
	return isAnyDeleted
}

func isSameTopic(a, b *client.Topic) bool { return a != nil && b != nil && a.ID == b.ID }

// result describes a savepoint that has been written.
func (s *save) result() (saved report.Save, err error) {
	saved = report.Save{Apps: idsOf(s.index.Apps), Warnings: s.warnings}
	for _, t := range s.index.Topics {
		saved.Topics = append(saved.Topics, t.report())
	}
	for _, id := range slices.Sorted(maps.Keys(s.leftOut)) {
		err = errors.Join(err, fmt.Errorf("app %s is left out of the savepoint, which is complete for %s: %w", id, strings.Join(saved.Apps, ", "), s.leftOut[id]))
	}
	return saved, err
}

func (s *save) warn(format string, arguments ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, arguments...))
}

func (s *save) run(ctx context.Context) error {
	if !s.WholeCluster { // otherwise the operator has asked for all topics
		ctx = client.WithScope(ctx, s.scopes.checkAny)
	}
	if err := s.survey(ctx); err != nil {
		return err
	}
	if err := s.checkEvents(ctx); err != nil {
		return err
	}
	if s.loss != nil { // an app also deletes records as it advances
		if _, err := s.findAdvanced(ctx); err != nil {
			return err
		}
	}
	leftovers, err := s.findLeftovers()
	if err != nil || s.DryRun {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	for _, name := range leftovers {
		if err := os.Remove(filepath.Join(s.Dir, name)); err != nil {
			return err
		}
	}
	err = s.copyUntilConsistent(ctx)
	if err == nil {
		err = s.complete(ctx)
	}
	if err == nil {
		err = s.retire(ctx)
	}
	if err != nil {
		return err
	}
	s.Log.Info().Msg("save: writing the index")
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return s.index.write(s.Dir)
}

// findLeftovers returns the files that an interrupted save has left in the directory. Any other content is an error.
func (s *save) findLeftovers() (leftovers []string, err error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), partSuffix) && e.Name() != indexFile+".new" {
			return nil, fmt.Errorf("directory %s has another savepoint or other files, such as %s: name a new one", s.Dir, e.Name())
		}
		leftovers = append(leftovers, e.Name())
	}
	return leftovers, nil
}

func (a *app) isSameAs(b *app) bool {
	return a.hasSameState(b) && slices.EqualFunc(a.Offsets, b.Offsets, offset.isSameAs)
}

// hasSameState is like isSameAs, but ignores how far the sinks have come. They don't pause, and a target may always be
// ahead of its committed offset.
func (a *app) hasSameState(b *app) bool {
	first, _ := a.plan().Encode() // can't fail: both manifests were decoded from this format
	second, _ := b.plan().Encode()
	return string(first) == string(second) && slices.EqualFunc(a.taskOffsets(), b.taskOffsets(), offset.isSameAs) && maps.Equal(a.Notes, b.Notes)
}

func (a *app) taskOffsets() []offset {
	return slices.DeleteFunc(slices.Clone(a.Offsets), func(o offset) bool { return o.sink.Topic != "" })
}

// read reads the records of a partition, without the damaged batches that an app may skip.
func (s *save) read(ctx context.Context, t *topic, partition int, from, to int64, each func(*plan.Record) error) error {
	for {
		err := s.Client.ReadCommitted(ctx, t.partition(partition), from, to, each)
		damage, damaged := errors.AsType[*client.UnreadableError](err)
		if !damaged {
			return err
		}
		if !s.skips.Allow(damage) {
			return plantopic.ExplainDamage(s.App, damage)
		}
		from = damage.Last + 1
	}
}

// contextRecords is the number of fingerprints by which a restore recognizes a position in a mirror.
const contextRecords = 128

// noteBefore fingerprints the last processed records, setting part.Before and part.Since. For a compacted topic it
// uses only the last record, because a mirror is compacted at different times.
func (s *save) noteBefore(ctx context.Context, t *topic, partition int) error {
	p := t.Parts[partition]
	wanted := contextRecords
	if t.isCompacted() {
		wanted = 1
	}
	var last []checkpoint.Witness
	for span, from := int64(4*contextRecords), p.Unread; len(last) == 0 && from > p.Start; span *= 16 {
		from = p.Unread - span
		if err := s.read(ctx, t, partition, max(0, from), p.Unread, func(r *plan.Record) error {
			last = append(last[max(0, len(last)+1-wanted):], checkpoint.WitnessOf(r))
			return nil
		}); err != nil {
			return err
		}
	}
	for i, w := range last {
		p.Before = binary.BigEndian.AppendUint64(p.Before, w.Fingerprint)
		if i == 0 {
			p.Since = w.Timestamp
		}
	}
	return nil
}

// retire retires the apps if that is requested.
func (s *save) retire(ctx context.Context) error {
	if !s.Retire {
		return nil
	}
	var moves []*offline.Operation
	for _, a := range s.index.Apps {
		move, err := s.retireApp(ctx, a)
		if err != nil {
			for _, earlier := range moves { // the save has failed, so the apps stay here
				err = errors.Join(err, earlier.End(ctx))
			}
			return err
		}
		if move != nil {
			moves = append(moves, move)
		}
	}
	return s.findLateRecords(ctx)
}

// retireApp retires an app, unless it has run since it was saved. It returns the move, or nil if the app was already retired.
func (s *save) retireApp(ctx context.Context, saved *app) (*offline.Operation, error) {
	now, basis, err := s.readApp(ctx, saved.ID)
	if err != nil {
		return nil, err
	}
	if !now.isSameAs(saved) {
		return nil, fmt.Errorf("app %q has run or was changed during the save: stop it, and save again", saved.ID)
	}
	work := plantopic.Work{Dir: s.Dir}
	move, err := basis.Commit(ctx, offline.Change{Kind: transition.Move, Manifest: basis.Record.Manifest, Work: work})
	if basis.Unfinished.Kind == transition.Move {
		return nil, err
	}
	return move, err
}

// findLateRecords warns about inputs that received records during the save.
func (s *save) findLateRecords(ctx context.Context) error {
	for _, t := range s.index.Topics {
		if t.Kind != input && t.Kind != vault {
			continue
		}
		ends, err := s.Client.ListOffsets(ctx, s.found[t.Name].All(), client.LatestOffset, false)
		if err != nil {
			return err
		}
		late := false
		for i := 0; i < len(t.Parts) && !late; i++ {
			err := s.read(ctx, t, i, t.Parts[i].End, ends[t.partition(i)], func(r *plan.Record) error {
				late = late || t.Kind == input || !isHeartbeat(r)
				return nil
			})
			if err != nil {
				return err
			}
		}
		if late {
			s.warn("topic %s received records during the save, which the savepoint lacks: unless a mirror copies them, stop its producers and save again", t.Name)
		}
	}
	return nil
}
