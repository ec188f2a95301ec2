package brokertest_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/testenv/await"
)

func TestRepairedLogServesClients(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "a cluster repairs itself")
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	noError(t, err)
	t.Cleanup(func() { log.Close() })
	b := brokertest.Start(t, brokertest.Dir(dir), brokertest.Configure(func(c *broker.Config) { c.Logger = zerolog.New(log) }))
	createTopic(t, b, "orders", 1, nil)
	client := &steady{t: t, client: quickProducer(t, []string{b.Addr()}, "orders", kgo.ProducerBatchCompression(kgo.NoCompression()))}
	client.produce()
	b.Kill()
	b.Restart() // empties the journal, which would undo the damage
	b.Kill()
	partition := filepath.Join(dir, "orders-0")
	_ = os.Remove(filepath.Join(partition, "recovery-point-offset-checkpoint"))
	flipBit(t, filepath.Join(partition, "00000000000000000000.log"))
	b.Restart()
	await.True(t, "the log to name the command", func() bool {
		logged, err := os.ReadFile(log.Name())
		return err == nil && strings.Contains(string(logged), "`leat log repair "+partition+"`")
	})
	if err := offline.RepairLog(partition, offline.RepairOptions{}, io.Discard); err == nil || !strings.Contains(err.Error(), "stop the broker") {
		t.Fatalf("repair while the broker runs: %v", err)
	}
	b.Kill()
	for _, dryRun := range []bool{true, false} {
		var report strings.Builder
		noError(t, offline.RepairLog(partition, offline.RepairOptions{DryRun: dryRun}, &report))
		if !strings.HasPrefix(report.String(), "missing: offsets 2 to 2:") {
			t.Errorf("report: %s", &report)
		}
	}
	b.Restart()
	client.produce()
	for _, r := range consume(t, b, "orders", 15)[0] {
		if r.Offset == 2 || string(r.Value[:8]) != fmt.Sprintf("%08d", r.Offset) {
			t.Errorf("offset %d has %.8s", r.Offset, r.Value)
		}
	}
}
