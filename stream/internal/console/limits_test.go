package console

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/health/status"
)

func TestOneUserCannotTakeAllSessions(t *testing.T) {
	t.Parallel()
	c, err := New(Config{Visitor: func(r *http.Request) Visitor {
		return Visitor{User: r.Host, Cluster: client.Config{Bootstrap: []string{"127.0.0.1:1"}}}
	}})
	must(t, err)
	defer c.Close()
	for i := range maxSessions {
		_, _ = c.enter(&http.Request{Host: "mallory", RemoteAddr: fmt.Sprintf("10.0.0.%d:1", i)})
	}
	for i := range maxSessions { // an idle session makes room
		s, err := c.enter(&http.Request{Host: "admin", RemoteAddr: fmt.Sprintf("10.0.1.%d:1", i)})
		must(t, err)
		s.leave()
	}
}

// stalled is a visitor that neither sends its form nor reads its download.
type stalled struct {
	*httptest.ResponseRecorder
	ctx   context.Context
	count *atomic.Int32
}

func (s stalled) Read([]byte) (int, error) {
	s.count.Add(1)
	<-s.ctx.Done()
	return 0, io.ErrUnexpectedEOF
}

func (s stalled) Write(b []byte) (int, error) {
	if s.Code == http.StatusTooManyRequests {
		return len(b), nil
	}
	return s.Read(nil)
}

func TestStalledTransfersAreLimited(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("orders", 4)
	f.produce("orders", 1, sampleOrder)
	for method, page := range map[string]string{"POST": "produce", "GET": "download"} {
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), http.LocalAddrContextKey, "127.0.0.1:1"))
		var holding, ended atomic.Int32
		var requests sync.WaitGroup
		for range 20 {
			requests.Go(func() {
				defer func() { _ = recover() }() // an incomplete download aborts its handler
				visitor := stalled{httptest.NewRecorder(), ctx, &holding}
				r := httptest.NewRequestWithContext(ctx, method, "/api/topics/orders/"+page, visitor)
				r.RemoteAddr = "127.0.0.1:2"
				r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
				f.console.ServeHTTP(visitor, r)
				ended.Add(1)
			})
		}
		await.True(t, "all requests have arrived", func() bool { return holding.Load()+ended.Load() == 20 })
		if n := holding.Load(); n != 4 {
			t.Errorf("%s: %d requests hold a buffer, want 4", page, n)
		}
		cancel()
		requests.Wait()
	}
}

func TestSearchEndsWithItsRequest(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("texts", 1)
	f.produce("texts", 20, func(int) (int, record.Record) { return 0, record.Record{Value: bytes.Repeat([]byte("a"), 3000)} })
	visit := httptest.NewRequest("GET", "/?filter="+url.QueryEscape("value matches 'a$'"), nil)
	session, err := f.console.enter(visit)
	must(t, err)
	defer session.leave()
	topic, err := session.topic(t.Context(), "texts")
	must(t, err)
	s, err := (&request{Request: visit, session: session}).selection(t.Context(), topic)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	seen, selected := 0, 0
	_, err = s.read(ctx, 0, 0, 20, func(*record.Record) { seen++; cancel() }, func(*record.Record) bool { selected++; return true })
	if seen != 1 || selected != 0 || err == nil {
		t.Errorf("after its end, the search has examined %d records and selected %d: %v", seen, selected, err)
	}
}

func TestStatusOfAnAppIsLimited(t *testing.T) {
	t.Parallel()
	liar := fakePort(t, `{"plan": {"stores": [{}`+strings.Repeat(",{}", 3*maxGraphParts)+"]}}")
	c, err := New(Config{})
	must(t, err)
	defer c.Close()
	if _, err := askStatus(t.Context(), c.ports.Lease(), status.Process{Address: liar}); err == nil {
		t.Error("the console keeps a huge plan")
	}
}

func TestPagesReleaseTheMemoryOfResponses(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.pretend("large", "p", fakePort(t, `{"state": "restoring", "app": "`+strings.Repeat(",", 130_000)+`"}`))
	for range 10 { // the budget has room for seven of these responses
		f.until("/api/apps/large", `"state": "restoring"`)
	}
}

func TestSearchKeepsLittleOfAnApp(t *testing.T) {
	a := &app{facts: &apphealth.Facts{}, graph: status.Graph{Stores: make([]status.Store, maxGraphParts)}}
	a.graph.Stores[0].Name = strings.Repeat("x", maxStoreName+1)
	if parts := a.row().parts; len(parts) != searchedStores || parts[0].Name != "" {
		t.Errorf("got %d stores, beginning with %+v", len(parts), parts[0])
	}
}

func TestStoredPlanIsLimited(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("huge-plan", 1)
	f.commit("huge", "huge-plan", 0)
	f.produce("huge-plan", 1, func(int) (int, record.Record) {
		manifest := `{"format":3,"app":"huge","operators":[{}` + strings.Repeat(",{}", 140_000) + "]}"
		return 0, record.Record{Key: []byte("huge/lifecycle/1/a"), Value: []byte(`{"generation":1,"manifest":` + manifest + "}")}
	})
	if page := f.text("/api/apps/huge/plan"); !strings.Contains(page, `"running": null`) {
		t.Errorf("the page has %d bytes", len(page))
	}
}
