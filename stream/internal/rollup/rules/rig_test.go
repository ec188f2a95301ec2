package rules

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/klauspost/compress/snappy"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// running is `leat rollup` with a broker of its own, in the process of the test.
type running struct {
	t                            *testing.T
	dir, address, web, bootstrap string
	hangups                      chan os.Signal
	queries                      string
}

// start runs a file, in which ADDRESS stands for a free port, until the test ends.
func start(t *testing.T, file string) *running {
	r := &running{t: t, hangups: make(chan os.Signal), dir: t.TempDir(), address: brokertest.FreeAddress(t), web: brokertest.FreeAddress(t), bootstrap: brokertest.FreeAddress(t)}
	r.queries = brokertest.FreeAddress(t)
	f, err := Load(r.write(file), nil)
	must(t, err)
	log, err := os.Create(filepath.Join(r.dir, "log"))
	must(t, err)
	p := f.Reloading(r.hangups)
	p.Args = []string{"--listen", r.bootstrap, "--data-dir", r.dir, "--http", r.web, "--query-listen", r.queries, "--console="}
	p.Stdout = io.Discard
	p.Stderr = log
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil || t.Failed() {
			t.Errorf("the program has ended with %v, and its log is:\n%s", err, r.log())
		}
		log.Close()
	})
	await.True(t, "the port is open", func() bool { return get("http://"+r.address) != "" })
	return r
}

func (r *running) write(file string) (path string) {
	path = filepath.Join(r.dir, "rules.yaml")
	must(r.t, os.WriteFile(path, []byte(strings.ReplaceAll(file, "ADDRESS", `"`+r.address+`"`)), 0o600))
	return path
}

// reload replaces the file, and waits until the log has a text once more.
func (r *running) reload(file, want string) {
	r.t.Helper()
	before := strings.Count(r.log(), want)
	r.write(file)
	r.hangups <- syscall.SIGHUP
	await.True(r.t, "the log has "+want, func() bool { return strings.Count(r.log(), want) > before })
}

func (r *running) log() string {
	text, _ := os.ReadFile(filepath.Join(r.dir, "log"))
	return string(text)
}

func (r *running) page(path string) string { return get("http://" + r.web + path) }

// details returns the health from the query port, which includes error messages.
func (r *running) details() string { return get("http://" + r.queries + "/health") }

// send sends samples to the receiver.
func (r *running) send(samples ...rollup.Sample) error { return sendTo("http://"+r.address, samples) }

func sendTo(url string, samples []rollup.Sample) error {
	var b sink.Batch[string, rollup.Sample]
	for _, s := range samples {
		b.Records = append(b.Records, sink.Record[string, rollup.Sample]{Value: s})
	}
	return metrics.RemoteWrite(url+"/api/v1/write").Write(context.Background(), b)
}

// target is a server for remote write that keeps the bodies which it has accepted.
type target struct {
	url    string
	mu     sync.Mutex
	bodies strings.Builder
}

// startTarget starts a server. refuse can answer a request, and reports whether it has.
func startTarget(t *testing.T, refuse func(w http.ResponseWriter, body string) bool) *target {
	s := &target{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		body, _ = snappy.Decode(nil, body)
		s.mu.Lock()
		defer s.mu.Unlock()
		if !refuse(w, string(body)) {
			s.bodies.Write(body)
		}
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

// count returns how often the accepted requests have had a name or the value of a label.
func (s *target) count(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.bodies.String(), text)
}
