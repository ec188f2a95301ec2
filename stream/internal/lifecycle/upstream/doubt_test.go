package upstream

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/engine/progress"
)

func TestDoubtHoldsInputsForABoundedTime(t *testing.T) {
	began := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		search func(*doubt)
		wait   time.Duration
		cause  string
	}{
		"a search hangs":   {func(*doubt) {}, time.Minute, "hasn't ended"},
		"a search fails":   {func(d *doubt) { d.observe(nil, errors.New("no broker")) }, time.Minute, "no broker"},
		"a plan is unread": {func(d *doubt) { d.observe([]string{"ads"}, nil) }, 15 * time.Second, "ads"},
	} {
		var d doubt
		d.begin(began)
		c.search(&d)
		for after, want := range map[time.Duration]string{c.wait - time.Second: "are waiting", c.wait: "have stopped waiting"} {
			now := began.Add(after)
			d.begin(now)
			holds, text := d.holds(now, progress.UpstreamPatience), d.describe(now, progress.UpstreamPatience)
			if holds != (after < c.wait) || !strings.Contains(text, c.cause) || !strings.Contains(text, want) {
				t.Errorf("%s: after %v, holds is %v, and health says %q", name, after, holds, text)
			}
		}
		d.observe(nil, nil)
		d.observe([]string{"new"}, nil)
		if now := began.Add(5 * time.Second); d.holds(now, progress.UpstreamPatience) || d.describe(now, progress.UpstreamPatience) != "" {
			t.Errorf("%s: the doubt outlasts a complete search", name)
		}
	}
}
