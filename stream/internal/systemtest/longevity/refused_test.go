package longevity

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
)

// refusedData has the same contents as the data of a release, but its checkpoints are in a format that Leat no longer
// reads. These tests follow the advice in the refusals.
const refusedData = "testdata/refused/checkpoint-format-2.zip"

func TestOlderCheckpointsNeedAReset(t *testing.T) {
	t.Parallel()
	s := newSite(t, extract(t, refusedData))
	for _, app := range apps {
		s.resetAfterRefusal(app)
	}
	s.finish()
}

// Only the rollup's state has an older format in this data. The other apps must continue as they are.
func TestOlderRollupNeedsAReset(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	s := newSite(t, extract(t, "testdata/refused/rollup-format-2.zip"))
	if err := s.command(t.Context(), "rollup"); err == nil || !strings.Contains(err.Error(), "rollup-2") {
		t.Fatalf("got %v, want a refusal that names the format", err)
	}
	config := s.config
	config.AppID = "rollup"
	_, err := admin.Reset(t.Context(), config, admin.ResetOptions{})
	must(t, err)

	defer s.start(apps...)()
	s.finishDeposits()
	const restartedTotal = `job:requests_total:total1m{job="api"} 120: 120` // the first minute was sent before the reset
	s.awaitResults(100, 130, restartedTotal, `gauges:queue_length:max1m{job="api"} 120: 930`)
}

func TestOlderSavepointStillRecoversEntities(t *testing.T) {
	t.Parallel()
	savepoint := filepath.Join(extract(t, refusedData), "savepoints", "service")
	s := newSite(t, t.TempDir())
	s.wantRefusal(s.command(t.Context(), "service", "--restore", savepoint, "--yes"), "--accept-lost-records")
	must(t, s.command(t.Context(), "service", "--restore", savepoint, "--yes", "--accept-lost-records"))
	s.resetAfterRefusal("service")

	defer s.start("service")()
	s.finishDeposits()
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
