package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/internal/health/apphealth"
)

func TestAppsWithTheSameGapShareAWarning(t *testing.T) {
	var apps []*appJSON
	for _, name := range []string{"a", "b", "c"} {
		app := &appJSON{}
		app.App = name
		app.Unchecked = []apphealth.Gap{{Title: "No answer", Reason: name + " needs a token"}}
		apps = append(apps, app)
	}
	got := gapWarnings(apps)
	if len(got) != 1 || !strings.HasPrefix(got[0], "app a: No answer: a needs a token (also unchecked: b, c;") {
		t.Errorf("got %q", got)
	}
}
