package program_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// voteCounter is a process that counts votes in two tables. The table "changed" has another type in each version.
type voteCounter struct {
	*probed
	app         *stream.App
	kept        *stream.View[string, int64]
	readChanged func(context.Context, ...stream.QueryOption) (any, error)
	// A request for /slow closes entered, and waits for proceed to be closed.
	entered, proceed chan struct{}
}

var votes = topology.NewTopic("votes", serde.String, serde.String, topology.Partitions(1))

// afterVotes returns the position after n votes. The topic has one partition and no transactions.
func afterVotes(n int64) stream.Position { return stream.Position{Topic: votes.Name, Offset: n} }

func startVoteCounter[N int64 | float64](t *testing.T, bootstrap string, version int) *voteCounter {
	top := topology.New()
	byChoice := top.From(votes).GroupBy("by-choice", strings.ToLower)
	kept := byChoice.Count("kept")
	changed := byChoice.Aggregate("changed", func(n N, _ string) N { return n + 1 }, topology.Version(version))
	c := &voteCounter{entered: make(chan struct{}), proceed: make(chan struct{})}
	served := make(chan struct{})
	c.probed = startProbed(t, top, bootstrap, program.Serve(func(_ context.Context, r *program.Running) error {
		defer close(served)
		c.app = r.App
		c.kept = r.App.Table(kept)
		c.readChanged = func(ctx context.Context, options ...stream.QueryOption) (any, error) {
			n, _, err := r.App.Table(changed).Get(ctx, "yes", options...)
			return n, err
		}
		c.addHandlers(r.Mux, version)
		return nil
	}))
	await.True(t, "the process is ready", func() bool { return c.is("/readyz") })
	<-served
	return c
}

func (c *voteCounter) addHandlers(mux *http.ServeMux, version int) {
	answer := func(w http.ResponseWriter, value any, err error) {
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, value)
	}
	mux.HandleFunc("POST /votes", func(w http.ResponseWriter, r *http.Request) {
		answer(w, "counted", c.app.Writer(votes).Write(r.Context(), "voter", r.PostFormValue("choice")))
	})
	mux.HandleFunc("GET /votes", func(w http.ResponseWriter, r *http.Request) {
		after, invalid := stream.ParsePosition(r.FormValue("after"))
		n, err := c.readChanged(r.Context(), stream.After(after))
		answer(w, n, errors.Join(invalid, err))
	})
	mux.HandleFunc("GET /slow", func(w http.ResponseWriter, r *http.Request) {
		if version == 1 {
			close(c.entered)
			<-c.proceed
		}
		_, err := c.readChanged(r.Context())
		answer(w, fmt.Sprint("version ", version), err)
	})
	mux.HandleFunc("GET /caller", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, version, r.RemoteAddr, r.Header.Get("X-Forwarded-For"))
	})
}

// call returns the body of a response, or the error as text. header holds names and values in turn.
func (c *voteCounter) call(ctx context.Context, method, path, body string, header ...string) string {
	request, err := http.NewRequestWithContext(ctx, method, c.url()+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	request.Close = true
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// vote casts the nth vote, and reads it back in every possible way.
func (c *voteCounter) vote(ctx context.Context, n int64) {
	if got := c.call(ctx, "POST", "/votes", "choice=yes"); got != "counted" {
		c.t.Errorf("vote %d: %s", n, got)
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() {
		if got, _, err := c.kept.Get(ctx, "yes", stream.After(afterVotes(n))); got != n || err != nil {
			c.t.Errorf("after vote %d, the kept table has %d (%v)", n, got, err)
		}
	})
	reading.Go(func() {
		if err := c.app.Await(ctx, afterVotes(n)); err != nil {
			c.t.Errorf("waiting for vote %d: %v", n, err)
		}
	})
	if got := c.call(ctx, "GET", "/votes?after="+afterVotes(n).String(), ""); got != fmt.Sprint(n) {
		c.t.Errorf("after vote %d, the changed table has %s", n, got)
	}
}

func TestRequestsFlowThroughAHandover(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	leaving := startVoteCounter[int64](t, b.Addr(), 1)
	old := startVoteCounter[int64](t, b.Addr(), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*await.Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	var cast atomic.Int64
	var isOver atomic.Bool
	running.Go(func() {
		for !isOver.Load() && !t.Failed() {
			old.vote(ctx, cast.Add(1))
		}
	})
	awaitVotes := func() {
		want := cast.Load() + 3
		await.True(t, "votes are counted", func() bool { return cast.Load() >= want || t.Failed() })
	}
	running.Go(func() {
		if got := old.call(ctx, "GET", "/slow", ""); got != "version 2" {
			t.Errorf("the request that was in its handler during the handover got %q", got)
		}
	})
	<-old.entered
	awaitVotes()
	first := startVoteCounter[float64](t, b.Addr(), 2)
	startVoteCounter[float64](t, b.Addr(), 2)
	leaving.stop()
	await.True(t, "the old process is superseded", func() bool {
		return strings.Contains(old.details(), "a superseded process is still running")
	})
	close(old.proceed)
	awaitVotes()
	first.stop()
	awaitVotes()
	isOver.Store(true)
	running.Wait()
	checkSuperseded(ctx, t, old)
}

func checkSuperseded(ctx context.Context, t *testing.T, old *voteCounter) {
	if !old.is("/readyz") {
		t.Error("a superseded process must stay ready")
	}
	if n, err := old.readChanged(ctx); !errors.Is(err, stream.ErrSuperseded) {
		t.Errorf("the old code has read %v (%v) from the changed table", n, err)
	}
	if err := old.app.EndInput(ctx); !errors.Is(err, stream.ErrSuperseded) {
		t.Errorf("EndInput has returned %v", err)
	}
	var caller string
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { caller = c.Conn.LocalAddr().String() }})
	if got := old.call(traced, "GET", "/caller", "", "X-Forwarded-For", "192.0.2.1"); got != fmt.Sprintln(2, caller, "192.0.2.1") {
		t.Errorf("a request from %s has arrived as %s", caller, got)
	}
	if got := old.call(ctx, "GET", "/caller", "", "Leat-Forwarded", "guess 10.0.0.1:1"); !strings.Contains(got, "wrong process") {
		t.Errorf("a request with a forged address got %s", got)
	}
}
