package program_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// probed is a program that runs until stop is called.
type probed struct {
	t    *testing.T
	log  lockedLog
	stop func()
	// queries is the address of the query port.
	queries string
}

func startProbed(t *testing.T, top *topology.Topology, bootstrap string, parts ...program.Part) *probed {
	running := &probed{t: t, queries: brokertest.FreeAddress(t)}
	p := program.New("words", top, parts...)
	p.Args = []string{"--bootstrap", bootstrap, "--http", "127.0.0.1:0", "--data-dir", t.TempDir(), "--query-listen", running.queries}
	p.Stdout = io.Discard
	p.Stderr = &running.log
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx); close(done) }()
	running.stop = func() { cancel(); <-done }
	t.Cleanup(running.stop)
	return running
}

func (p *probed) url() (url string) {
	await.True(p.t, "the program has a port", func() (found bool) {
		_, url, found = strings.Cut(p.log.String(), `"url":"`)
		return found
	})
	url, _, _ = strings.Cut(url, `"`)
	return url
}

// get returns the status and the body of a page.
func (p *probed) get(path string) (int, string) { return p.fetch(p.url() + path) }

// details returns the health from the query port, which includes error messages.
func (p *probed) details() string {
	_, health := p.fetch("http://" + p.queries + "/health")
	return health
}

func (p *probed) fetch(url string) (int, string) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		p.t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(body)
}

func (p *probed) is(path string) bool {
	status, _ := p.get(path)
	return status == http.StatusOK
}

// Kubernetes stops the old process only when the new one is ready, and the new one gets tasks only when the old one has stopped.
func TestAWaitingProcessIsReady(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	old := startProbed(t, countWords(), b.Addr())
	await.True(t, "the old process is ready", func() bool { return old.is("/readyz") })

	other := countWords()
	other.From(topology.NewTopic("more", serde.String, serde.String)).GroupByKey().Count("more")
	next := startProbed(t, other, b.Addr())
	await.True(t, "the new process is ready", func() bool { return next.is("/readyz") })
	if _, health := next.get("/health"); !strings.Contains(health, `"waits_for_others":true`) || !strings.Contains(health, `"other-version"`) || !next.is("/livez") {
		t.Errorf("the health of the waiting process is %s", health)
	}
	old.stop()
	await.True(t, "the new process runs", func() bool {
		_, health := next.get("/health")
		if !next.is("/readyz") {
			t.Fatalf("the process is not ready any more: %s", health)
		}
		return strings.Contains(health, `"state":"running","problems":[],"paused"`)
	})
}

func TestAProgramIsLiveWithoutItsCluster(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if p := startProbed(t, countWords(), silent.Addr().String()); !p.is("/livez") || p.is("/readyz") {
		t.Error("a program that waits for its cluster must be live, and not ready")
	}
}

func TestNoPageIsMissingDuringTheStart(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	appRuns, connected := make(chan struct{}), make(chan struct{})
	p := startProbed(t, countWords(), b.Addr(), program.Serve(func(ctx context.Context, r *program.Running) error {
		err := r.AwaitReady(ctx)
		close(appRuns)
		select {
		case <-connected:
		case <-ctx.Done():
		}
		r.Mux.HandleFunc("GET /orders", func(http.ResponseWriter, *http.Request) {})
		return err
	}))
	<-appRuns
	await.True(t, "the program serves its own pages", func() bool { return p.is("/health") })
	for _, path := range []string{"/orders", "/readyz"} {
		if status, body := p.get(path); status != http.StatusServiceUnavailable {
			t.Errorf("before the pages are added, %s answers %d %s", path, status, body)
		}
	}
	// A browser's EventSource would never retry after a 503.
	if got := (&voteCounter{probed: p}).call(t.Context(), "GET", "/orders", "", "Accept", "text/event-stream"); !strings.Contains(got, "event: failure") {
		t.Errorf("before the pages are added, an event stream gets %q", got)
	}
	close(connected)
	await.True(t, "the program is ready", func() bool { return p.is("/readyz") })
	if status, _ := p.get("/other"); status != http.StatusNotFound || !p.is("/orders") {
		t.Errorf("the program lacks its page, or answers %d for another one", status)
	}
}

// A function passed to program.Go doesn't signal when it has registered its handlers.
func TestAPartOfGoMayAddPages(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	old := startProbed(t, countWords(), b.Addr())
	await.True(t, "the old process is ready", func() bool { return old.is("/readyz") })
	other := countWords() // this process waits for the old one, so its start does not end by the clock
	other.From(topology.NewTopic("more", serde.String, serde.String)).GroupByKey().Count("more")
	part, endPart := context.WithCancel(t.Context())
	p := startProbed(t, other, b.Addr(), program.Go(func(context.Context, *program.Running) error {
		<-part.Done()
		return nil
	}))
	await.True(t, "the program serves its own pages", func() bool { return p.is("/health") })
	if status, body := p.get("/orders"); status != http.StatusServiceUnavailable {
		t.Errorf("while the part runs, the answer is %d %s", status, body)
	}
	endPart()
	await.True(t, "the page is missing", func() bool {
		status, _ := p.get("/orders")
		return status == http.StatusNotFound
	})
}

func TestAProgramThatStopsAnswersItsOpenRequests(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	arrived := make(chan string)
	portClosed := make(chan struct{})
	p := startProbed(t, countWords(), b.Addr(), program.Serve(func(ctx context.Context, r *program.Running) error {
		r.Mux.HandleFunc("GET /order", func(w http.ResponseWriter, request *http.Request) {
			arrived <- request.Host
			<-portClosed
			if err := errors.Join(r.App.Ready(), request.Context().Err(), ctx.Err()); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
		return nil
	}))
	await.True(t, "the program is ready", func() bool { return p.is("/readyz") })
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() {
		address := <-arrived
		stopping.Go(p.stop)
		defer close(portClosed)
		for t.Context().Err() == nil {
			c, err := net.Dial("tcp", address)
			if err != nil {
				return
			}
			c.Close()
			time.Sleep(10 * time.Millisecond)
		}
	})
	if status, body := p.get("/order"); status != http.StatusOK {
		t.Errorf("the answer is %d %s", status, body)
	}
}

func TestAProgramThatStopsEndsItsEventStreamsFirst(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	streaming, began := context.WithCancel(t.Context())
	defer began()
	p := startProbed(t, countWords(), b.Addr(), program.Serve(func(_ context.Context, r *program.Running) error {
		r.Mux.HandleFunc("GET /events", func(w http.ResponseWriter, request *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
			began()
			<-request.Context().Done()
			io.WriteString(w, "data: goodbye\n\n")
		})
		return nil
	}))
	await.True(t, "the program is ready", func() bool { return p.is("/readyz") })
	context.AfterFunc(streaming, p.stop)
	if _, body := p.get("/events"); body != "data: goodbye\n\n" || strings.Contains(p.log.String(), "cancels requests") {
		t.Errorf("the stream is %q, and the log is %s", body, p.log.String())
	}
}

type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
