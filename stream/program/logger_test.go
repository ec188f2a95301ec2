package program_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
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
	p.Args = []string{"--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--http=", "--console=127.0.0.1:0"}
	p.Stderr = &stderr
	if err := p.Run(ctx); err != nil || stderr.Len() > 0 {
		t.Errorf("%v; the standard error has %q", err, &stderr)
	}
	for _, want := range []string{`msg="started a broker`, `msg="serving the web console"`, `msg="the app is ready" app=words tasks=4`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, &log)
		}
	}
}

func TestThePanicOfAPageIsInTheLog(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	ctx, interrupt := context.WithCancel(t.Context())
	p := program.New("words", countWords(), program.Logger(slog.New(slog.NewTextHandler(&log, nil))),
		program.Serve(func(_ context.Context, r *program.Running) error {
			defer interrupt()
			r.Mux.HandleFunc("/broken", func(http.ResponseWriter, *http.Request) { panic("out of order") })
			for { // the program answers 503 until it serves its pages
				response, err := http.Post(r.URL+"/broken", "", nil)
				if err != nil {
					return nil
				}
				response.Body.Close()
			}
		}))
	p.Args = []string{"--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--http=127.0.0.1:0"}
	if err := p.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), `level=ERROR msg="http: panic serving`) || !strings.Contains(log.String(), "out of order") {
		t.Errorf("the log lacks the panic:\n%s", &log)
	}
}
