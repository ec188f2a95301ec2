package savepoint

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/entity/catalog"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/transition"
)

// Config has what both a save and a restore need.
type Config struct {
	// App can be "" for a restore.
	App, Dir string
	Client   *client.Client
	Log      zerolog.Logger
	DryRun   bool
	// These come from stream.Config.
	AcceptLostRecords  bool
	AcceptDuplicatesIn []string
	Codec              record.Codec
	ReplicationFactor  int16
	Now                func() time.Time
}

func (c Config) target(app string) offline.App {
	return offline.App{ID: app, Client: c.Client, Log: c.Log, Writer: offline.WriterConfig{Codec: c.Codec}, Replication: c.ReplicationFactor}
}

// Scope selects the contents of a savepoint. Its fields are documented at admin.SaveOptions.
type Scope struct {
	Retire, WholeTopics, WholeCluster bool
	Apps, Topics                      []string
}

// TopicReport describes one saved topic. See admin.SavedTopic for the fields.
type TopicReport struct {
	Topic   string `json:"topic"`
	Kind    string `json:"kind"`
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
}

func (t *topic) report() TopicReport {
	records, bytes := t.size()
	return TopicReport{t.Name, string(t.Kind), records, bytes}
}

// SaveReport describes a savepoint's contents. See admin.SaveReport for the fields.
type SaveReport struct {
	Apps     []string
	Topics   []TopicReport
	Warnings []string
}

// save is a Save in progress.
type save struct {
	Config
	Scope
	index
	// found holds all of the cluster's topics. skips lists the damaged batches that the apps may skip.
	found    map[string]*client.Topic
	skips    plantopic.Skips
	whole    map[string]bool // topics that are saved in full
	events   map[string]bool // entities' event topics
	warnings []string
}

// Save writes a savepoint.
func Save(ctx context.Context, cfg Config, scope Scope) (report SaveReport, err error) {
	s := &save{Config: cfg, Scope: scope, whole: map[string]bool{}, events: map[string]bool{}}
	s.index = index{Format: format, ID: rand.Text(), Time: cfg.Now().UTC(), Retired: scope.Retire}
	if err := s.run(ctx); err != nil {
		return report, err
	}
	for _, a := range s.index.Apps {
		report.Apps = append(report.Apps, a.ID)
	}
	for _, t := range s.index.Topics {
		report.Topics = append(report.Topics, t.report())
	}
	report.Warnings = s.warnings
	return report, nil
}

func (s *save) warn(format string, arguments ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, arguments...))
}

func (s *save) run(ctx context.Context) error {
	if err := s.survey(ctx); err != nil {
		return err
	}
	complete, leftovers, err := s.inspectDir()
	if err != nil || s.DryRun {
		return err
	}
	if complete != nil {
		s.index = *complete
		return s.retire(ctx)
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	for _, name := range leftovers {
		if err := os.Remove(filepath.Join(s.Dir, name)); err != nil {
			return err
		}
	}
	w, err := newPartWriter()
	for i := 0; i < len(s.index.Topics) && err == nil; i++ {
		err = s.copyTopic(ctx, w, i)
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

// inspectDir examines the target directory. If it already holds an identical savepoint, inspectDir returns its index.
// Otherwise it returns the files left by an interrupted save. Any other content is an error.
func (s *save) inspectDir() (complete *index, leftovers []string, err error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		leftovers = append(leftovers, e.Name())
		if strings.HasSuffix(e.Name(), partSuffix) || e.Name() == indexFile+".new" {
			continue
		}
		if complete, err = readIndex(s.Dir); err == nil && s.isSameAs(complete) {
			return complete, nil, complete.verify(context.Background(), s.Dir)
		}
		return nil, nil, fmt.Errorf("directory %s has another savepoint or other files, such as %s: name a new one", s.Dir, e.Name())
	}
	return nil, leftovers, nil
}

func (x *index) isSameAs(y *index) bool {
	sameRange := func(a, b *part) bool { return a.From == b.From && a.End == b.End }
	return x.Retired == y.Retired && slices.EqualFunc(x.Apps, y.Apps, (*app).isSameAs) && slices.EqualFunc(x.Topics, y.Topics, func(a, b *topic) bool {
		return a.Name == b.Name && a.id() == b.id() && slices.EqualFunc(a.Parts, b.Parts, sameRange)
	})
}

func (a *app) isSameAs(b *app) bool {
	first, _ := a.plan().Encode() // can't fail: both manifests were decoded from this format
	second, _ := b.plan().Encode()
	return string(first) == string(second) && slices.EqualFunc(a.Offsets, b.Offsets, offset.isSameAs) && (len(a.Notes)+len(b.Notes) == 0 || reflect.DeepEqual(a.Notes, b.Notes))
}

// copyTopic writes the file of a topic.
func (s *save) copyTopic(ctx context.Context, w *partWriter, number int) (err error) {
	t := s.index.Topics[number]
	s.Log.Info().Str("topic", t.Name).Msg("save: copying a topic")
	if slices.ContainsFunc(t.Parts, func(p *part) bool { return p.From < p.End }) {
		t.File = fmt.Sprintf("%03d-%.200s%s", number, t.Name, partSuffix)
		w.file, err = createFile(filepath.Join(s.Dir, t.File))
		if err != nil {
			return err
		}
		w.written = 0
		defer func() { err = errors.Join(err, w.file.Sync(), w.file.Close()) }()
	}
	for i, p := range t.Parts {
		if err := s.copyPart(ctx, w, t, i, p); err != nil {
			return fmt.Errorf("copy %s: %w", t.partition(i), err)
		}
	}
	return ctx.Err()
}

func (s *save) copyPart(ctx context.Context, w *partWriter, t *topic, i int, p *part) (err error) {
	erased := map[string]bool{}
	switch t.Kind {
	case input, letters:
		err = s.noteBefore(ctx, t, i)
	case vault: // don't save erased people's keys that compaction hasn't removed yet
		err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error {
			if r.Value == nil {
				erased[string(r.Key)] = true
			}
			return nil
		})
	}
	var events catalog.Index // omit stray records, which would look genuine once restored in a transaction
	if err == nil && s.events[t.Name] {
		err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error { events.Add(r); return nil })
	}
	if err == nil {
		err = s.read(ctx, t, i, p.From, p.End, func(r *plan.Record) error {
			if erased[string(r.Key)] || (s.events[t.Name] && !events.Counts(r)) {
				return nil
			}
			return w.add(p, r)
		})
	}
	if err != nil || p.From >= p.End {
		return errors.Join(err, w.end(p))
	}
	start, err := s.Client.ListOffset(ctx, t.partition(i), client.EarliestOffset)
	if err == nil && start > max(p.From, p.Unread) && !t.Kind.isOwn() && p.Unread < p.End && !s.AcceptLostRecords {
		err = errors.New("its retention has deleted unread records during the save: raise the retention, and save again")
	}
	return errors.Join(err, w.end(p))
}

// read reads the records of a partition, without the damaged batches that an app may skip.
func (s *save) read(ctx context.Context, t *topic, partition int, from, to int64, each func(*plan.Record) error) error {
	for {
		err := offline.EachRecord(ctx, s.Client, t.partition(partition), from, to, each)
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
	if strings.Contains(t.Settings["cleanup.policy"], "compact") {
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

// retire checks that none of the apps ran during the save, and retires them if that is requested.
func (s *save) retire(ctx context.Context) error {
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
	if !s.Retire {
		return nil
	}
	return s.findLateRecords(ctx)
}

// retireApp checks that an app hasn't run during the save, and retires it if that is requested. It returns the move
// unless the app stays here or was already retired.
func (s *save) retireApp(ctx context.Context, saved *app) (*offline.Operation, error) {
	if s.Retire {
		if err := s.target(saved.ID).FinishCleanUp(ctx, transition.Prune); err != nil {
			return nil, err
		}
	}
	now, basis, err := s.readApp(ctx, saved.ID)
	if err != nil {
		return nil, err
	}
	if !now.isSameAs(saved) {
		return nil, fmt.Errorf("app %q has run or was changed during the save: stop it, and save again", saved.ID)
	}
	if !s.Retire {
		return nil, nil
	}
	work := plantopic.Work{Command: plantopic.RestoreCommand(s.Dir)}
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
