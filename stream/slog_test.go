package stream_test

import (
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream"
)

func TestSlog(t *testing.T) {
	var out strings.Builder
	var level slog.LevelVar
	log := stream.Slog(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: &level})).With("team", "a")).With().Str("app", "x").Logger()
	if log.Debug().Enabled() {
		t.Error("a line that the handler does not want is formatted")
	}
	log.Warn().Err(errors.New(`no "x"`)).Int64("offset", 1<<60+1).Float64("share", 0.5).Strs("topics", []string{"a", "b"}).Msg("it failed")
	level.Set(slog.LevelDebug)
	log.Debug().Bool("ok", true).Msg("detail")
	const want = `level=WARN msg="it failed" team=a app=x error="no \"x\"" offset=1152921504606846977 share=0.5 topics="[a b]"
level=DEBUG msg=detail team=a app=x ok=true
`
	if got := regexp.MustCompile(`time=\S+ `).ReplaceAllString(out.String(), ""); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
