package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// watchCluster runs `leat cluster watch` and returns its lines and its result.
func watchCluster(t *testing.T, args ...string) (lines <-chan string, ended <-chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	c := clusterCommand()
	c.SilenceErrors = true
	c.SilenceUsage = true
	c.SetOut(w)
	c.SetArgs(append([]string{"watch"}, args...))
	list := make(chan string, 1000)
	done := make(chan error, 1)
	go func() {
		err := c.ExecuteContext(ctx)
		w.Close()
		done <- err
	}()
	scanned := make(chan struct{})
	go func() {
		defer close(scanned)
		for s := bufio.NewScanner(r); s.Scan(); {
			list <- s.Text()
		}
	}()
	t.Cleanup(func() {
		cancel()
		r.Close()
		<-scanned
	})
	return list, done
}

// awaitLine returns the first line that contains all words.
func awaitLine(t *testing.T, lines <-chan string, words ...string) string {
	t.Helper()
	limit := time.After(await.Timeout)
	for {
		select {
		case line := <-lines:
			missing := false
			for _, word := range words {
				missing = missing || !strings.Contains(line, word)
			}
			if !missing {
				return line
			}
		case <-limit:
			t.Fatalf("no line has %q", words)
		}
	}
}

// TestWatchGoesOnWithAnotherBroker kills the broker that the command reads from.
func TestWatchGoesOnWithAnotherBroker(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	lines, ended := watchCluster(t, "--json", "--from", "start", "--bootstrap", strings.Join(c.Addrs(), ","))
	awaitLine(t, lines, `"type":"broker"`, `"id":1`)
	leatAt(t, c.Addrs()[1]).Run("", "topic", "create", "first")
	var change watchedChange
	if err := json.Unmarshal([]byte(awaitLine(t, lines, `"type":"topic"`, `"name":"first"`)), &change); err != nil || change.Offset <= 0 || change.Time.IsZero() {
		t.Errorf("%+v, %v", change, err)
	}
	c.Node(0).Kill() // it reads from the first that answers
	awaitLine(t, lines, `"type":"broker-fence"`, `"fenced":true`)
	leatAt(t, c.Addrs()[2]).Run("", "topic", "create", "second", "--timeout", "40s")
	awaitLine(t, lines, `"name":"second"`)
	select {
	case err := <-ended:
		t.Errorf("it ended: %v", err)
	default:
	}
}

// TestWatchEnds checks the output as text, and invalid flags.
func TestWatchEnds(t *testing.T) {
	address := startBroker(t)
	lines, ended := watchCluster(t, "--from", "start", "--count", "3", "--bootstrap", address)
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	first := awaitLine(t, lines, "cluster id=")
	var offset int
	if _, err := fmt.Sscan(first, &offset); err != nil || offset < 0 {
		t.Errorf("%q", first)
	}
	for _, args := range [][]string{{"--from", "yesterday"}, {"--count", "-1"}} {
		if out, err := runCluster(append([]string{"watch", "--bootstrap", address}, args...)...); err == nil {
			t.Errorf("%v: %q", args, out)
		}
	}
}
