package longevity

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

const (
	// unconvertedData was written by Leat 0.1, and hasn't run under 0.2. TestUpgrade has the same data after such a run.
	unconvertedData = "testdata/refused/0.1.zip"
	// readableData is a release's data. The tests below make a part of it unreadable, and follow the advice in the refusals.
	readableData = "testdata/0.2.zip"
)

func TestAppsOfVersion01AreRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, extract(t, unconvertedData))
	before := s.contents()
	for _, app := range apps {
		config := s.config
		config.AppID = app
		s.wantConversionFirst(s.command(t.Context(), app))
		s.wantConversionFirst(s.command(t.Context(), app, "--save", t.TempDir()))
		_, err := admin.Reset(t.Context(), config, admin.ResetOptions{})
		s.wantConversionFirst(err)
		_, err = admin.Prune(t.Context(), config, admin.PruneOptions{})
		s.wantConversionFirst(err)
	}
	s.wantUnchanged(before)
}

func TestSavepointsOfVersion01AreRefused(t *testing.T) {
	t.Parallel()
	dir := extract(t, unconvertedData)
	s := newSite(t, t.TempDir())
	before := s.contents()
	for _, app := range apps {
		s.wantConversionFirst(s.command(t.Context(), app, "--restore", filepath.Join(dir, "savepoints", app), "--yes"))
	}
	s.wantUnchanged(before)
}

func (s *site) wantConversionFirst(err error) {
	s.t.Helper()
	if !strings.Contains(fmt.Sprint(err), "Leat 0.1") || !strings.Contains(err.Error(), "0.2 first") {
		s.t.Errorf("got %v, want a refusal that asks for a run with 0.2", err)
	}
}

// contents describes the topics, the apps' offsets and the files in the apps' state directories.
func (s *site) contents() map[string]any {
	ctx := s.t.Context()
	c := s.client()
	found := map[string]any{}
	topics, err := c.Topics(ctx)
	must(s.t, err)
	for name, topic := range topics {
		if strings.HasPrefix(name, "__") { // the broker creates and writes these by itself
			continue
		}
		found["ends of "+name], err = c.ListOffsets(ctx, topic.All(), client.LatestOffset, false)
		must(s.t, err)
		found["settings of "+name], err = c.TopicConfigs(ctx, name)
		must(s.t, err)
	}
	for _, app := range apps {
		found["offsets of "+app], err = c.CommittedSoFar(ctx, app, nil)
		must(s.t, err)
	}
	stateDirs, err := filepath.Glob(filepath.Join(s.dir, "apps", "*", "*", "state"))
	must(s.t, err)
	for _, dir := range stateDirs {
		must(s.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && entry.Name() != "running" { // every failed start leaves that marker
				found[path], err = os.ReadFile(path)
			}
			return err
		}))
	}
	return found
}

func (s *site) wantUnchanged(before map[string]any) {
	s.t.Helper()
	after := s.contents()
	for name, now := range after {
		if !reflect.DeepEqual(now, before[name]) {
			s.t.Errorf("%s: got %v, want %v", name, now, before[name])
		}
	}
	if len(after) != len(before) {
		s.t.Errorf("there are %d topics, offsets and files, want %d", len(after), len(before))
	}
}

// withOlderCheckpoints gives the task checkpoints in a text a format that Leat doesn't read.
func withOlderCheckpoints(text string) string { return strings.ReplaceAll(text, "leat3:", "leat2:") }

func TestOlderCheckpointsNeedAReset(t *testing.T) {
	t.Parallel()
	s := newSite(t, extract(t, readableData))
	c := s.client()
	for _, app := range apps {
		offsets, err := c.CommittedOffsets(t.Context(), app, nil)
		must(t, err)
		for p, o := range offsets {
			o.Metadata = withOlderCheckpoints(o.Metadata)
			offsets[p] = o
		}
		must(t, c.CommitOffsets(t.Context(), app, offsets))
		s.resetAfterRefusal(app)
	}
	s.finish()
}

// Only the rollup's state has an older format. The other apps must continue as they are.
func TestOlderRollupNeedsAReset(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSite(t, extract(t, readableData))
	log := plantopic.NewLog(s.client(), "rollup")
	record, err := log.Read(t.Context())
	must(t, err)
	older := bytes.ReplaceAll(record.Manifest, []byte("rollup-3"), []byte("rollup-2"))
	must(t, transition.Amend(t.Context(), log, record, record.Program, older))
	if err := s.command(t.Context(), "rollup"); err == nil || !strings.Contains(err.Error(), "rollup-2") {
		t.Fatalf("got %v, want a refusal that names the format", err)
	}
	config := s.config
	config.AppID = "rollup"
	_, err = admin.Reset(t.Context(), config, admin.ResetOptions{})
	must(t, err)

	defer s.start(apps...)()
	s.finishDeposits()
	const restartedTotal = `job:requests_total:total1m{job="api"} 120: 120` // the first minute was sent before the reset
	s.awaitResults(100, 130, restartedTotal, `gauges:queue_length:max1m{job="api"} 120: 930`)
}

func TestSavepointWithOlderCheckpointsIsRefused(t *testing.T) {
	t.Parallel()
	savepoint := filepath.Join(extract(t, readableData), "savepoints", "service")
	editIndex(t, savepoint, withOlderCheckpoints)
	s := newSite(t, t.TempDir())
	s.wantRefusal(s.command(t.Context(), "service", "--restore", savepoint, "--yes"), "use the version of Leat that wrote it")
}

// editIndex changes the JSON of a savepoint's index, and corrects its checksum.
func editIndex(t *testing.T, savepoint string, edit func(string) string) {
	file := filepath.Join(savepoint, "savepoint.json")
	content, err := os.ReadFile(file)
	must(t, err)
	var envelope struct{ Savepoint json.RawMessage }
	must(t, json.Unmarshal(content, &envelope))
	index := []byte(edit(string(envelope.Savepoint)))
	must(t, os.WriteFile(file, fmt.Appendf(nil, `{"sha256": "%x", "savepoint": %s}`, sha256.Sum256(index), index), 0o600))
}

func (s *site) client() *client.Client {
	c, err := client.New(client.Config{Bootstrap: s.config.Bootstrap})
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) resetAfterRefusal(app string) {
	s.wantRefusal(s.command(s.t.Context(), app), "`leat app reset "+app+"`")
	config := s.config
	config.AppID = app
	report, err := admin.Reset(s.t.Context(), config, admin.ResetOptions{})
	must(s.t, err)
	if app == "service" && report.ReadsAgain() {
		s.t.Fatalf("the entity would get its commands again: %+v", report.Inputs)
	}
}

func (s *site) wantRefusal(err error, advice string) {
	s.t.Helper()
	if !errors.Is(err, checkpoint.ErrOlder) || !strings.Contains(err.Error(), advice) {
		s.t.Fatalf("got %v, want a refusal that suggests %s", err, advice)
	}
}
