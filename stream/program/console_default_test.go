//go:build !leat_production

package program

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream"
)

func TestConsoleWithALoginIsOffByDefault(t *testing.T) {
	for given, want := range map[bool]string{false: "the web console is off", true: "serving the web console"} {
		var log strings.Builder
		o := options{console: "127.0.0.1:0", given: map[string]bool{"console": given}}
		stop, err := o.serveConsole(t.Context(), &Running{Config: stream.Config{TLS: &tls.Config{}}, plan: &plan.Physical{}, log: zerolog.New(&log)})
		if err != nil {
			t.Fatal(err)
		}
		stop()
		if !strings.Contains(log.String(), want) {
			t.Errorf("--console given: %v; the log lacks %q:\n%s", given, want, &log)
		}
	}
}
