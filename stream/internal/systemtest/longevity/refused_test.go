package longevity

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// readableData is a release's data. The tests below make a part of it unreadable, and follow the advice in the refusals.
const readableData = "testdata/0.2.zip"

// withOlderCheckpoints gives the task checkpoints in a text a format that Leat doesn't read.
func withOlderCheckpoints(text string) string { return strings.ReplaceAll(text, "leat3:", "leat0:") }

func TestOlderCheckpointsNeedAReset(t *testing.T) {
	slow.Extra(t)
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

// The plan claims that the rollup's state has an older format, so its conversion fails. The other apps must continue as they are.
func TestUnconvertibleRollupStartsEmpty(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSite(t, extract(t, readableData))
	log := plantopic.NewLog(s.client(), "rollup")
	record, err := log.Read(t.Context())
	must(t, err)
	older := bytes.ReplaceAll(record.Manifest, []byte("rollup-3"), []byte("rollup-2"))
	must(t, transition.Amend(t.Context(), log, record, record.Program, older))
	if err := s.command(t.Context(), "rollup"); err == nil || !strings.Contains(err.Error(), "--accept-lost-records") {
		t.Fatalf("got %v, want a refusal that says how to accept the loss", err)
	}
	must(t, s.command(t.Context(), "rollup", "--accept-lost-records", "--drain"))

	defer s.start(apps...)()
	s.finishDeposits()
	// The rollup begins at second 100, so it leaves out the second minute. Each of the two counters grows by one a second.
	s.awaitResults(100, 190, `job:requests_total:total1m{job="api"} 180: 160`, `gauges:queue_length:max1m{job="api"} 180: 870`)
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
