package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	streamcli "github.com/leatlog/leat/stream/cli"
)

// replicated is a cluster of three nodes with the topic orders, which has one partition.
type replicated struct {
	*leat
	cluster *brokertest.Cluster
	dir     string
	ids     []int32 // by node
}

func newReplicated(t *testing.T, replicas int, opts ...brokertest.Option) *replicated {
	t.Helper()
	r := &replicated{dir: t.TempDir()}
	r.cluster = brokertest.StartCluster(t, 3, append([]brokertest.Option{brokertest.Dir(r.dir), brokertest.Set("log.verify.enable", "false"),
		brokertest.Set("broker.heartbeat.interval.ms", "250"),
		brokertest.Configure(func(c *broker.Config) { c.Admin = "127.0.0.1:0" })}, opts...)...)
	r.leat = leatAt(t, strings.Join(r.cluster.Addrs(), ","))
	for i := range r.cluster.Size() {
		r.ids = append(r.ids, r.cluster.Node(i).Running().NodeID())
	}
	waitUntil(t, "all brokers", func() bool {
		_, err := r.Try(t.Context(), "", "topic", "create", "orders", "--partitions", "1", "--replication-factor", fmt.Sprint(replicas), "--config", "min.insync.replicas=1")
		return err == nil
	})
	return r
}

// await waits until the partition is in a state, and returns that.
func (r *replicated) await(what string, holds func(client.PartitionState) bool) (state client.PartitionState) {
	r.T.Helper()
	waitUntil(r.T, what, func() bool {
		c, err := client.New(client.Config{Bootstrap: r.cluster.Addrs()})
		if err != nil {
			r.T.Fatal(err)
		}
		defer c.Close()
		topics, err := c.Topics(r.T.Context(), "orders")
		if err != nil || topics["orders"] == nil {
			return false
		}
		state = topics["orders"].Partitions[0]
		return holds(state)
	})
	return state
}

func (r *replicated) inSync(n int) client.PartitionState {
	r.T.Helper()
	return r.await(fmt.Sprint(n, " replicas in sync"), func(p client.PartitionState) bool { return p.Leader >= 0 && len(p.ISR) == n })
}

func (r *replicated) node(id int32) int { return slices.Index(r.ids, id) }

func (r *replicated) path(id int32, name string) string {
	return filepath.Join(r.dir, fmt.Sprint("node-", r.node(id)), name)
}

// flipBit damages a value in the log of a replica.
func (r *replicated) flipBit(id int32, value string) {
	r.T.Helper()
	f, err := os.OpenFile(r.path(id, "orders-0/00000000000000000000.log"), os.O_RDWR, 0)
	if err == nil {
		data, _ := io.ReadAll(io.LimitReader(f, 4096))
		_, err = f.WriteAt([]byte{value[0] ^ 1}, int64(bytes.Index(data, []byte(value))))
		f.Close()
	}
	if err != nil {
		r.T.Fatal(err)
	}
}

func (r *replicated) hasMetric(id int32, line string) bool {
	r.T.Helper()
	response, err := http.Get("http://" + r.cluster.Node(r.node(id)).Running().AdminAddr() + "/metrics")
	if err != nil {
		r.T.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return strings.Contains(string(text), "\n"+line+"\n")
}

func (r *replicated) wantRecords(want string) {
	r.T.Helper()
	if got := r.Run("", "consume", "orders", "--from", "start", "--until-end", "--format", `%s\n`); got != want {
		r.T.Errorf("the topic has\n%swant\n%s", got, want)
	}
}

func TestPartitionVerifyRepairsTheLeader(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newReplicated(t, 3)
	const records = "the first order\nthe second order\n"
	leader := r.inSync(3).Leader
	r.Run(records, "produce", "orders")
	if out := r.Run("", "partition", "verify", "orders", "0"); strings.Count(out, " intact ") != 3 {
		t.Errorf("before the damage:\n%s", out)
	}
	r.flipBit(leader, "first")
	r.Refused("without --dry-run", "partition", "verify", "orders", "0", "--dry-run")
	if out := r.Run("", "partition", "verify", "orders", "0"); !strings.Contains(out, " repaired ") || !strings.Contains(out, ".log at offset 0: ") {
		t.Errorf("after the damage:\n%s", out)
	}
	r.inSync(3)
	r.Run("", "partition", "elect", "orders", "0")
	r.await("the repaired leader", func(p client.PartitionState) bool { return p.Leader == leader })
	r.wantRecords(records)

	// Nothing is emptied if no replica is intact.
	for _, id := range r.ids {
		r.flipBit(id, "first")
	}
	r.Refused("no intact replica", "partition", "verify", "orders", "0")
	r.inSync(3)
	r.Refused("partition", "partition", "verify", "orders", "7")
}

// Background verification used to empty each damaged replica, and recopy it from a replica that was damaged elsewhere.
func TestReplicasThatAreAllDamagedKeepTheirRecords(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newReplicated(t, 3, brokertest.Set("replica.high.watermark.checkpoint.interval.ms", "10"),
		brokertest.Set("log.verify.enable", "true"), brokertest.Set("log.verify.interval.ms", "1000"))
	r.inSync(3)
	values := []string{"first", "second", "third"}
	for _, value := range values {
		r.Run(value+"\n", "produce", "orders")
	}
	for i, id := range r.ids {
		r.cluster.Node(i).Stop()
		r.flipBit(id, values[i])
	}
	r.cluster.Restart()
	waitUntil(t, "the background verification", func() bool {
		return !slices.ContainsFunc(r.ids, func(id int32) bool { return r.hasMetric(id, "leat_verification_damage_total 0") })
	})

	// The replicas find their damage at the same time, so the leader can change while the advice is followed.
	waitUntil(t, "three intact replicas", func() bool {
		out, err := r.Try(t.Context(), "", "partition", "verify", "orders", "0")
		for _, id := range r.ids {
			if err != nil && strings.Contains(err.Error(), fmt.Sprintf("in sync: stop broker %d, copy", id)) {
				r.combine(id)
			}
		}
		return err == nil && strings.Count(out, " intact ") == 3
	})
	r.wantRecords("first\nsecond\nthird\n")
}

// combine repairs the replica of a broker with the records of another one.
func (r *replicated) combine(id int32) {
	r.T.Helper()
	node := r.node(id)
	r.cluster.Node(node).Kill() // a clean stop would report the damage as an error of the test
	r.Refused("--accept-loss", "log", "repair", r.path(id, "orders-0"))
	other := filepath.Join(r.T.TempDir(), "orders-0")
	noError(r.T, os.CopyFS(other, os.DirFS(r.path(r.ids[(node+1)%3], "orders-0"))))
	if out := r.Run("", "log", "repair", "--from", other, r.path(id, "orders-0")); strings.Contains(out, "missing") {
		r.T.Errorf("the repair says\n%s", out)
	}
	r.cluster.Restart(node)
}

// The command used to wait silently when no replica was readable.
func TestConsumeSaysWhyItWaits(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newReplicated(t, 1)
	r.Run("first\n", "produce", "orders")
	leader := r.inSync(1).Leader
	defer r.cluster.Node(r.node(leader)).Kill() // a clean stop would report the damage
	noError(t, os.Truncate(r.path(leader, "orders-0/00000000000000000000.log"), 0))
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	notes := output{line: make(chan string, 10)}
	cmd := consumeCommand(streamcli.Apps{})
	done := make(chan error)
	cmd.SetErr(&notes)
	cmd.SetArgs([]string{"orders", "--bootstrap", r.Addr})
	go func() { done <- cmd.ExecuteContext(ctx) }()
	select {
	case line := <-notes.line:
		if !strings.Contains(line, "leat partition verify orders 0") {
			t.Errorf("the command says %q", line)
		}
	case <-ctx.Done():
		t.Error("the command says nothing")
	}
	cancel()
	<-done
}

// A new replica fetched a damaged batch from the leader again and again, although a third replica was intact.
func TestFollowerThatGetsADamagedBatchHasTheLeaderVerified(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newReplicated(t, 3)
	state := r.inSync(3)
	absent := r.node(state.Replicas[2])
	r.cluster.Node(absent).Stop()
	r.inSync(2)
	r.Run("first\n", "produce", "orders")
	r.flipBit(state.Leader, "first")
	r.cluster.Restart(absent)
	r.inSync(3)
	r.wantRecords("first\n")
}

// An operator elects a replica that has missed records. The replica that has them returns later.
func TestRecordsThatAnUncleanElectionLostCanBeAppendedAgain(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	t.Run("the transaction hangs", func(t *testing.T) {
		appendTruncatedRecords(t, func(*replicated) {}, "a\nbegun\nd\nb\nc\n")
	})
	t.Run("the transaction was aborted", func(t *testing.T) {
		abort := func(r *replicated) {
			r.Run("", "txn", "abort", "--topic", "orders", "--partition", "0", "--start-offset", "1")
		}
		appendTruncatedRecords(t, abort, "a\nd\nbegun\nb\nc\n")
	})
}

func appendTruncatedRecords(t *testing.T, beforeRepair func(*replicated), want string) {
	t.Parallel()
	r := newReplicated(t, 2, brokertest.Set("replica.high.watermark.checkpoint.interval.ms", "3600000"))
	replicas := r.inSync(2).Replicas
	complete, behind := replicas[0], replicas[1]
	r.Run("a\n", "produce", "orders")

	// The replica that falls behind gets the start of a transaction, but not its end.
	producer, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Addrs()...), kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	noError(t, err)
	defer producer.Close()
	noError(t, producer.BeginTransaction())
	noError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("begun")).FirstErr())
	r.cluster.Node(r.node(behind)).Stop()
	r.inSync(1)
	noError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	waitUntil(t, "the marker", func() bool { return strings.Contains(r.Run("", "txn", "list"), "CompleteCommit") })
	r.Run("b\nc\n", "produce", "orders")
	r.cluster.Node(r.node(complete)).Kill()
	r.cluster.Restart(r.node(behind))
	r.await("no leader", func(p client.PartitionState) bool { return p.Leader < 0 })
	r.Refused("add --unclean", "partition", "elect", "orders", "0")
	r.Run("", "partition", "elect", "orders", "0", "--unclean")
	r.Run("d\n", "produce", "orders")

	r.cluster.Restart(r.node(complete))
	r.inSync(2)
	kept, _ := filepath.Glob(r.path(complete, "truncated/*/orders-0"))
	if len(kept) != 1 || !r.hasMetric(complete, "leat_truncated_logs 1") {
		t.Fatalf("kept %q, or the metric does not show it", kept)
	}
	if out := r.Run("", "log", "repair", "--dry-run", kept[0]); !strings.Contains(out, "2 records of orders-0, originally at offsets 2 to 4") {
		t.Errorf("the dry run says %q", out)
	}
	beforeRepair(r)
	r.Refused("--yes", "log", "repair", kept[0])
	second := filepath.Join(t.TempDir(), "truncated", "time", "orders-0") // as another replica would have kept it
	noError(t, os.CopyFS(second, os.DirFS(kept[0])))
	r.Run("", "log", "repair", "--yes", kept[0])
	r.Run("", "log", "repair", "--yes", second)
	r.wantRecords(want)
	if !r.hasMetric(complete, "leat_truncated_logs 0") {
		t.Error("the alert continues after the repair")
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
