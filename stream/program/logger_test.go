package program_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/program"
)

func TestLoggerGetsTheWholeLog(t *testing.T) {
	t.Parallel()
	var log, stderr bytes.Buffer
	ctx, interrupt := context.WithCancel(t.Context())
	p := program.New("words", countWords(), program.Logger(slog.New(slog.NewTextHandler(&log, nil))),
		program.Go(func(ctx context.Context, r *program.Running) error {
			defer interrupt()
			return r.AwaitReady(ctx)
		}))
	p.Args, p.Stderr = []string{"--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--http=", "--console=127.0.0.1:0"}, &stderr
	if err := p.Run(ctx); err != nil || stderr.Len() > 0 {
		t.Errorf("%v; the standard error has %q", err, &stderr)
	}
	for _, want := range []string{`msg="started a broker`, `msg="serving the web console"`, `msg="all tasks are running" app=words tasks=4`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, &log)
		}
	}
}
