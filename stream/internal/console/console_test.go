package console

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// TestAllPages runs on the cluster of LEAT_TEST_KAFKA=HOST:PORT if that is set.
func TestAllPages(t *testing.T) {
	t.Parallel()
	address := os.Getenv("LEAT_TEST_KAFKA")
	if address == "" {
		address = brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
	}
	f := fixtureOn(t, address)
	name := fmt.Sprint("pages-", time.Now().UnixNano())
	f.topic(name, 4, "retention.ms=259200000")
	f.produce(name, 2000, sampleOrder)
	f.commit(name, name, 1, 2, 3, 4)
	if status, body := f.post(link("topics", name, "produce"), "value", "by hand"); status != http.StatusOK {
		t.Fatal(body)
	}
	for path, want := range map[string]string{
		"/": "is 1,991 records behind", "/topics?q=*": "KiB", "/topics/*/partitions": "501", "/topics/*/config": "3 days", "/topics/*/produce": "By key",
		"/topics/*/records/1/2": "order-100009", "/groups?q=*": "Lagging", "/groups/*": "has no members", "/groups/*/reset?to=start": "Repeats 4 records",
		"/cluster": "High watermark", "/search?q=*": "4 partitions",
	} {
		path = strings.ReplaceAll(path, "*", name)
		if page := f.text(path); !strings.Contains(page, want) || strings.Contains(page, "could not load") {
			t.Errorf("%s does not show %q: %s", path, want, page)
		}
		get[map[string]any](f, path)
	}
	if got := f.values(link("topics", name) + "?filter=hand"); !slices.Equal(got, []string{"by hand"}) {
		t.Errorf("got %q", got)
	}
	if got := f.values("/topics/__consumer_offsets?filter=value.topic==" + name); len(got) != 4 {
		t.Errorf("got the commits %q", got)
	}
	f.reset(name, "end", http.StatusOK, func() {})
	if lag := *get[groupData](f, link("groups", name)).Lag; lag != 0 {
		t.Errorf("the lag after a reset is %d", lag)
	}
}

// reset previews a reset, calls between, and confirms the preview.
func (f *fixture) reset(group, to string, want int, between func()) {
	f.t.Helper()
	path := link("groups", group, "reset")
	preview := get[resetData](f, path+"?to="+to)
	between()
	if status, body := f.post(path, "plan", preview.Plan); status != want {
		f.t.Errorf("got status %d, want %d: %s", status, want, body)
	}
}

func TestResetCommitsOnlyItsPreview(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 4)
	f.produce("t", 40, sampleOrder)
	f.commit("g", "t", 1)
	f.reset("g", "end", http.StatusConflict, func() { f.commit("g", "t", 2) })
	f.reset("g", "end", http.StatusOK, func() { f.produce("t", 40, sampleOrder) })
	f.reset("g", "start", http.StatusConflict, func() { f.join("g", "t") })
	if got := *get[groupData](f, "/groups/g").Offsets[0].Committed; got != 10 {
		t.Errorf("the offset is %d, want 10", got)
	}

	f.topic("app-plan", 1)
	must(t, plantopic.Write(t.Context(), f.client, "app", "app/lifecycle/1/a", []byte(`{"generation":1,"manifest":{"format":3,"app":"app"}}`), time.Now()))
	f.commit("app", "t", 1)
	f.reset("app", "end", http.StatusConflict, func() {})
}

func TestGroupsCanHaveAnyName(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 1)
	for _, name := range []string{"..", "/", "~a", "a/reset", "%2F?#", "<b>\u202e"} {
		f.commit(name, "t", 0)
		if got := get[groupData](f, link("groups", name)).Group.Group; got != name {
			t.Errorf("got group %q, want %q", got, name)
		}
		if page := f.text(link("groups", name)); strings.Contains(page, "<b>") || strings.Contains(page, "\u202e") {
			t.Errorf("the name is not escaped: %s", page)
		}
	}
}

func TestOtherSitesAndHostsAreRefused(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("t", 1)
	token := f.console.token("")
	for _, c := range [][]string{{""}, {f.console.token("User:other")}, {token, "Origin", "http://evil.example"}, {token, "Host", "evil.example"}, {token, "Sec-Fetch-Site", "cross-site"}} {
		if status, _ := f.send("/topics/t/produce", url.Values{"token": c[:1]}, c[1:]...); status != http.StatusForbidden {
			t.Errorf("%q: got status %d", c, status)
		}
	}
	if got := f.values("/topics/t?"); len(got) > 0 {
		t.Errorf("%d records were produced", len(got))
	}
	for destination, want := range map[string]int{"image": http.StatusForbidden, "document": http.StatusOK} {
		if status, _ := f.send("/topics/t", nil, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", destination); status != want {
			t.Errorf("%s of another site: got status %d", destination, status)
		}
	}
	for remote, want := range map[string]int{"192.0.2.1:1": http.StatusForbidden, "127.0.0.1:1": http.StatusOK} {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback}), "GET", "/api/token", nil)
		r.RemoteAddr = remote
		f.console.ServeHTTP(w, r)
		if w.Code != want || !strings.HasPrefix(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: got %d, %v", remote, w.Code, w.Header())
		}
	}
	if CheckAddress(":9645") == nil || CheckAddress("0.0.0.0:9645") == nil {
		t.Error("a console without a login may listen on all interfaces")
	}
}

func TestExcludedTopics(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, name := range []string{"open", "secret-pay"} {
		f.topic(name, 4)
		f.produce(name, 4, sampleOrder)
		f.commit("g", name, 0)
	}
	if status, _ := f.post("/groups/g/reset", "plan", `[{"topic":"secret-pay","to":1}]`); status != http.StatusBadRequest {
		t.Errorf("reset: got status %d", status)
	}
	if status, _ := f.post("/topics/secret-pay/produce"); status != http.StatusNotFound {
		t.Errorf("produce: got status %d", status)
	}
	f.join("g", "open", "secret-pay")
	for _, path := range []string{"/topics", "/groups", "/groups/g", "/groups/g/reset?to=end", "/search?q=p"} {
		if text := f.text("/api" + path); strings.Contains(text, "secret") || !strings.Contains(text, "open") {
			t.Errorf("%s: %s", path, text)
		}
	}
	for _, path := range []string{"", "/partitions", "/config", "/records/0/0", "/download"} {
		for _, name := range []string{"secret-pay", "~secret-pay"} {
			if status, _ := f.send("/api/topics/"+name+path, nil); status != http.StatusNotFound {
				t.Errorf("%s%s: got status %d", name, path, status)
			}
		}
	}
}

func TestConfigShowsProtection(t *testing.T) {
	f := fixtureOn(t, brokertest.Start(t, brokertest.InMemoryDisk()).Addr())
	for topic, protected := range map[string]bool{"ledger": true, "clicks": false} {
		f.topic(topic, 1, fmt.Sprint("leat.protected=", protected))
		if page := f.text(link("topics", topic, "config")); strings.Contains(page, "lift the protection") != protected {
			t.Errorf("topic %s: %s", topic, page)
		}
	}
}

// countedConn is a connection that is counted while it is open.
type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func TestWorksOnlyForVisitors(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	var opened, closed atomic.Int32
	f := fixtureWith(t, []string{b.Addr()}, func(c *Console) {
		c.refresh = 10 * time.Millisecond
		c.linger = 0
		c.cfg.Visitor = Anonymous(client.Config{Bootstrap: []string{b.Addr()}, Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := b.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			opened.Add(1)
			return countedConn{conn, sync.OnceFunc(func() { closed.Add(1) })}, nil
		}})
	})
	idle := func() bool {
		f.console.mu.Lock()
		defer f.console.mu.Unlock()
		return len(f.console.sessions) == 0 && opened.Load() == closed.Load()
	}
	f.send("/favicon.ico", nil)
	if !idle() || opened.Load() > 0 {
		t.Error("the console works without a visitor")
	}
	for range 2 {
		f.text("/")
		await.True(t, "the session ends", idle)
	}
}

// TestOverviewOfALargeCluster needs an idle machine. Each load is the first one of a new console.
// Each group has offsets in ten partitions.
func TestOverviewOfALargeCluster(t *testing.T) {
	slow.FullSizeTest(t)
	f := fixtureOn(t, brokertest.Start(t, brokertest.Configure(func(c *broker.Config) { c.Flush = broker.FlushOS })).Addr())
	for i := range 100 {
		name := fmt.Sprint("large-", i)
		f.topic(name, 100)
		f.produce(name, 100, func(i int) (int, record.Record) { return i, record.Record{} })
		for group := range 10 {
			f.commit(fmt.Sprint(name, "-", group), name, make([]int64, 10)...)
		}
	}
	for range 5 {
		t.Run("load", func(t *testing.T) {
			cold := fixtureOn(t, f.bootstrap...)
			start := time.Now()
			page := cold.text("/")
			took := time.Since(start)
			t.Log(took)
			if took > 500*time.Millisecond {
				t.Error("the overview took more than half a second")
			}
			if !strings.Contains(page, "Groups<dd>1,000") || strings.Contains(page, "could not load") {
				t.Errorf("the overview is incomplete: %s", page)
			}
		})
	}
}
