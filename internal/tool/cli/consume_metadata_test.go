package cli

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// consumeMetadata runs `leat consume` on the metadata log, and returns its lines and its result.
func consumeMetadata(t *testing.T, bootstrap []string) (lines <-chan string, ended <-chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	c := leatAt(t, "").Root()
	c.SetOut(w)
	c.SetArgs([]string{"consume", metadata.ClusterTopic, "--bootstrap", strings.Join(bootstrap, ",")})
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

// TestConsumeFollowsMetadataThroughFailover kills the controller, which leads the metadata log.
func TestConsumeFollowsMetadataThroughFailover(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	lines, ended := consumeMetadata(t, c.Addrs())
	awaitLine(t, lines, `"type":"broker"`, `"id":1`)
	leatAt(t, c.Addrs()[1]).Run("", "topic", "create", "first")
	awaitLine(t, lines, `"type":"topic"`, `"name":"first"`)
	controller := c.Controller()
	c.Node(controller).Kill()
	awaitLine(t, lines, `"type":"broker-fence"`, `"fenced":true`)
	leatAt(t, c.Addrs()[(controller+1)%3]).Run("", "topic", "create", "second", "--timeout", "40s")
	awaitLine(t, lines, `"name":"second"`)
	select {
	case err := <-ended:
		t.Errorf("it ended: %v", err)
	default:
	}
}
