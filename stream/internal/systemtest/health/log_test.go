package health_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// logOf runs an app on one record, and returns its log.
func logOf(t *testing.T, d time.Duration, build func(*rig)) string {
	var log bytes.Buffer
	inVirtualTime(t, func(r *rig) {
		r.cfg.Logger = zerolog.New(zerolog.SyncWriter(&log)).Level(zerolog.InfoLevel)
		build(r)
		r.write("in", 1, plain)
		r.start()
		time.Sleep(d)
	})
	return log.String()
}

func TestBadRecordIsLoggedOnce(t *testing.T) {
	log := logOf(t, 20*second, func(r *rig) { r.From(in).PeekRecord(func(*text) error { return errDown }) })
	if strings.Count(log, errDown.Error()) != 1 || strings.Count(log, "the app is ready") != 1 {
		t.Errorf("want the start and the error once each:\n%s", log)
	}
}

func TestStackOfAHungFlushIsLoggedOnce(t *testing.T) {
	log := logOf(t, 45*second, func(r *rig) {
		r.From(in).GroupByKey().Count("counts").MapValues(func(int64) string {
			r.sleep(time.Hour)
			return ""
		}).To(out)
	})
	for _, once := range []string{"the app has a problem", "stuck on a timer or a buffered result", "health/log_test.go"} {
		if strings.Count(log, once) != 1 {
			t.Errorf("want %q once:\n%s", once, log)
		}
	}
}
