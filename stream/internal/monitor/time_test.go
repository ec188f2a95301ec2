package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/app/plan"
)

func TestLateRecordsAreSummedUp(t *testing.T) {
	var log strings.Builder
	m, err := New(Config{App: "app", Log: zerolog.New(&log)})
	if err != nil {
		t.Fatal(err)
	}
	late := func(partition int32, missing time.Duration) {
		m.Dropped("minutes", plan.DropLate, &plan.LateError{Stamp: plan.Stamp{Partition: partition}, Missing: missing})
	}
	expect := func(second int64, want ...string) {
		t.Helper()
		m.logLate(time.Unix(second, 0), false)
		for _, text := range want {
			if !strings.Contains(log.String(), text) {
				t.Errorf("the log lacks %q: %s", text, &log)
			}
		}
		if lines := strings.Count(log.String(), "\n"); lines != min(1, len(want)) {
			t.Errorf("%d lines at second %d: %s", lines, second, &log)
		}
		log.Reset()
	}
	late(0, time.Second)
	expect(0, `"operator":"minutes"`, `"records":1`)
	late(1, 5*time.Second)
	late(2, 2*time.Second)
	expect(59)
	expect(60, `"records":2`, "source partition 1", "5s more grace")
	expect(200)
}
