package snippets

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// shop is a running process of the service.
type shop struct {
	t       *testing.T
	address string
	stop    func()
}

func useNewCluster(t *testing.T) {
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	t.Setenv("KAFKA", b.Addr())
	t.Setenv("STATE_DIR", t.TempDir())
}

func startShop(t *testing.T, arguments ...string) *shop {
	s := &shop{t: t, address: brokertest.FreeAddress(t)}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx, flag.NewFlagSet("shop", flag.ContinueOnError), append(arguments, "--listen", s.address)); err != nil {
			t.Error(err)
		}
	})
	s.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(s.stop)
	s.await("/readyz", "200 ok")
	return s
}

// send returns the status and the body of the response, or the error.
func (s *shop) send(method, url, body string) string {
	request, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	request.Close = true // the server would wait for a spare connection when it shuts down
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, text)
}

// await waits until an administrator sees a text on a page.
func (s *shop) await(path, want string) {
	s.t.Helper()
	await.True(s.t, path+" shows "+want, func() bool {
		return strings.Contains(s.send("GET", "http://ada:sesame@"+s.address+path, ""), want)
	})
}

func (s *shop) addTea(cart string) {
	s.t.Helper()
	if got := s.send("POST", "http://"+s.address+"/carts/"+cart+"/items", `{"Item":"tea"}`); !strings.HasPrefix(got, "200") {
		s.t.Fatal(got)
	}
}

// maintain runs the service with a flag that ends it, and checks what it prints.
func maintain(t *testing.T, want string, arguments ...string) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	stdout := os.Stdout
	os.Stdout = out
	err = run(t.Context(), flag.NewFlagSet("shop", flag.ContinueOnError), arguments)
	os.Stdout = stdout
	printed, _ := os.ReadFile(out.Name())
	if err != nil || !strings.Contains(string(printed), want) {
		t.Fatalf("%q printed %q (%v), want %q", arguments, printed, err, want)
	}
}

func TestService(t *testing.T) {
	slow.Extra(t)
	t.Setenv("ADMIN_PASSWORD", "sesame")
	useNewCluster(t)
	s := startShop(t)
	s.addTea("ann")
	s.addTea("bob")
	s.await("/items/tea/popularity", "200 2")
	s.await("/admin/health", `"state":"running"`)
	s.await("/admin/metrics", "leat_stream_")
	s.await("/admin/leat/apps/shop/entities", `href="/admin/leat/apps/shop/entities/carts"`)
	if got := s.send("GET", "http://"+s.address+"/admin/leat/", ""); !strings.HasPrefix(got, "401") {
		t.Errorf("without a login, the console answers %s", got)
	}
	s.stop()

	events := "carts=" + filepath.Join(t.TempDir(), "carts.jsonl")
	maintain(t, "", "--drain")
	maintain(t, "{", "--plan=json")
	maintain(t, "carts-states", "--replay", "start..end", "--diff")
	maintain(t, "exported 2 events", "--export-events", events)

	useNewCluster(t)
	maintain(t, "imported 2 new events", "--import-events", events)
	s = startShop(t)
	s.await("/items/tea/popularity", "200 2")
	s.stop()
	s = startShop(t, "--rescale", "16")
	s.addTea("ann")
	s.await("/items/tea/popularity", "200 3")
	s.await("/admin/leat/api/topics/carts-commands/partitions", `"partition": 15`)
}
