package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// TestMovingFromKafkaAsWritten follows docs/operations/moving-from-kafka.md with a real Kafka and a real MirrorMaker. It takes the
// commands and files from the page, and changes only the ports.
func TestMovingFromKafkaAsWritten(t *testing.T) {
	g := newGuide(t)
	kafka := g.startKafka()
	want := fillKafka(t, kafka)

	g.start(g.block("leat broker") + " --admin ''")
	g.write("mirror.properties", g.block("clusters="))
	mirror := g.start(g.block("bin/connect-mirror-maker.sh"))
	g.shows(`(?s)orders.*max.message.bytes +5000000.*retention.ms +-1 .*unclean.leader.election.enable +true`, g.block("leat topic list"))

	g.shows(`billing +orders +1 `, g.block("bin/kafka-consumer-groups.sh"))
	leat := newKgo(t, g.leat)
	got := committedRecords(t, g.leat, len(want))
	if !slices.Equal(summaries(got), summaries(want)) {
		t.Fatalf("Leat has\n%.100s\nbut Kafka has\n%.100s", summaries(got), summaries(want))
	}
	g.shows(`(?s)last.*(orders +\d +\d+ +\d+ +[01] .*){2}`, g.block("leat consume"))
	g.stop(mirror)
	g.shows("changed", g.block("leat config set"))
	if len(g.blocks) > 0 {
		t.Errorf("the test has not used these parts of the page: %q", g.blocks)
	}

	described, err := kadm.NewClient(leat).DescribeTopicConfigs(t.Context(), "plain")
	if err != nil || !slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" && c.MaybeValue() == "2592000000" }) {
		t.Errorf("a topic without a retention of its own does not have that of the Kafka brokers, 30 days: %v", err)
	}
	fresh := []*kgo.Record{{Topic: "orders", Partition: 0, Value: []byte("new")}, {Topic: "orders", Partition: 1, Value: []byte("new")}}
	if err := leat.ProduceSync(t.Context(), fresh...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	// The group that was behind may lack offsets. With auto.offset.reset=earliest, it then begins at 0.
	for group, least := range map[string]int{"billing": 0, "behind": len(want) - 2*behindAt} {
		offsets, err := kadm.NewClient(leat).FetchOffsets(t.Context(), group)
		if err != nil {
			t.Fatal(group, offsets, err)
		}
		old := slices.DeleteFunc(slices.Clone(got), func(r *kgo.Record) bool { return r.Offset < offsets["orders"][r.Partition].At })
		t.Logf("group %s reads %d of the %d old records, and had not read %d", group, len(old), len(got), least)
		if len(old) < least || (group == "billing" && len(old) > 0) {
			t.Errorf("group %s has the offsets %v", group, offsets)
		}
		for _, r := range fresh {
			if at := offsets["orders"][r.Partition].At; at > r.Offset {
				t.Errorf("group %s is at %d, and misses the new record at %d", group, at, r.Offset)
			}
		}
	}
}

// behindAt is the number of records of each partition that the group "behind" has read.
const behindAt = 20

// fillKafka creates topics and groups, and returns the committed records of the topic orders.
func fillKafka(t *testing.T, address string) []*kgo.Record {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin := kadm.NewClient(newKgo(t, address))
	_, err := admin.CreateTopic(t.Context(), 2, 1, map[string]*string{"retention.ms": new("-1"), "max.message.bytes": new("5000000"),
		"compression.zstd.level": new("6"), "local.retention.ms": new("-2"), "message.timestamp.type": new("LogAppendTime"),
		"unclean.leader.election.enable": new("true")}, "orders")
	must(err)
	_, err = admin.CreateTopic(t.Context(), 1, 1, nil, "plain")
	must(err)
	producer := newKgo(t, address, kgo.TransactionalID("shop"), kgo.ProducerBatchMaxBytes(5_000_000))
	count := 0
	for _, value := range []string{"first", "aborted", "large", "last"} {
		must(producer.BeginTransaction())
		var records []*kgo.Record
		for n := range 50 {
			records = append(records, &kgo.Record{Topic: "orders", Partition: int32(n % 2), Key: fmt.Append(nil, n), Value: []byte(value),
				Headers: []kgo.RecordHeader{{Key: "origin", Value: []byte("kafka")}}})
		}
		if value == "large" {
			records[0].Value = make([]byte, 2_000_000)
		}
		must(producer.ProduceSync(t.Context(), records...).FirstErr())
		must(producer.EndTransaction(t.Context(), value != "aborted"))
		if value != "aborted" {
			count += len(records)
		}
	}
	records := committedRecords(t, address, count)
	var billing, behind kadm.Offsets
	for _, r := range records {
		billing.AddOffset("orders", r.Partition, r.Offset+1, -1)
		behind.AddOffset("orders", r.Partition, behindAt, -1)
	}
	must(admin.CommitAllOffsets(t.Context(), "billing", billing))
	must(admin.CommitAllOffsets(t.Context(), "behind", behind))
	return records
}

func newKgo(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RetryTimeout(guidePatience))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// committedRecords waits for count records of the topic orders, and returns them by partition and offset.
func committedRecords(t *testing.T, address string, count int) (records []*kgo.Record) {
	c := newKgo(t, address, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), guidePatience)
	defer cancel()
	for len(records) < count {
		records = append(records, c.PollFetches(ctx).Records()...)
		if ctx.Err() != nil {
			t.Fatalf("%s has %d of %d records", address, len(records), count)
		}
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return records
}

// summaries returns all that must be equal in a copy of the records.
func summaries(records []*kgo.Record) (lines []string) {
	for _, r := range records {
		lines = append(lines, fmt.Sprintf("%d %s %.10q %d %s %d", r.Partition, r.Key, r.Value, len(r.Value), r.Headers, r.Timestamp.UnixMilli()))
	}
	return lines
}

// guidePatience is long, because Java starts slowly on a busy machine.
const guidePatience = 5 * time.Minute

// guide runs the code blocks of the page in a directory that looks like a Kafka release.
type guide struct {
	t           *testing.T
	dir         string
	kafka, leat string   // addresses
	blocks      []string // that were not used yet
}

func newGuide(t *testing.T) *guide {
	jars := thirdparty.KafkaJars(t)
	g := &guide{t: t, dir: t.TempDir(), kafka: brokertest.FreeAddress(t), leat: brokertest.FreeAddress(t)}
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-o", filepath.Join(g.dir, "bin", "leat"), "../../..").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for script, java := range map[string][]string{
		"kafka-consumer-groups.sh": thirdparty.Java(jars, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
		"connect-mirror-maker.sh":  thirdparty.Java(thirdparty.MirrorMakerJars(t), "org.apache.kafka.connect.mirror.MirrorMaker"),
	} {
		g.write("bin/"+script, "#!/bin/sh\nexec '"+strings.Join(java, "' '")+"' \"$@\"\n")
	}
	page, err := os.ReadFile("../../../docs/operations/moving-from-kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	ports := strings.NewReplacer("127.0.0.1:9092", g.kafka, "127.0.0.1:19092", g.leat, "127.0.0.1:8083", brokertest.FreeAddress(t))
	for _, block := range regexp.MustCompile(`(?m)(^    .*\n+)+`).FindAllString(ports.Replace(string(page)), -1) {
		g.blocks = append(g.blocks, strings.TrimSpace(block))
	}
	return g
}

// block returns the next code block of the page, which must begin with prefix.
func (g *guide) block(prefix string) string {
	g.t.Helper()
	if len(g.blocks) == 0 || !strings.HasPrefix(g.blocks[0], prefix) {
		g.t.Fatalf("the page does not continue with %q, but with %q", prefix, g.blocks)
	}
	block := g.blocks[0]
	g.blocks = g.blocks[1:]
	return block
}

func (g *guide) write(name, text string) {
	if err := os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o755); err != nil {
		g.t.Fatal(err)
	}
}

func (g *guide) command(script string) *exec.Cmd {
	c := exec.CommandContext(g.t.Context(), "sh", "-ec", script)
	c.Dir = g.dir
	c.SysProcAttr = noOrphans()
	c.Env = append(os.Environ(), "PATH="+filepath.Join(g.dir, "bin")+string(os.PathListSeparator)+os.Getenv("PATH"))
	return c
}

// start starts a server, which ends with the test. A failed test shows the end of its output.
func (g *guide) start(line string) *exec.Cmd {
	var out strings.Builder
	c := g.command("exec " + line)
	c.Stdout = &out
	c.Stderr = &out
	if err := c.Start(); err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() {
		_ = c.Wait()
		if g.t.Failed() { // the context has killed it
			g.t.Logf("%s:\n%s", line, out.String()[max(0, out.Len()-5000):])
		}
	})
	return c
}

// stop ends a server as Ctrl-C does. It sends SIGTERM, because programs in the background inherit that SIGINT is ignored.
func (g *guide) stop(c *exec.Cmd) {
	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		g.t.Fatal(err)
	}
	_ = c.Wait() // Java exits with the number of the signal
}

// shows repeats commands until they succeed and their output matches.
func (g *guide) shows(want, script string) {
	g.t.Helper()
	for deadline := time.Now().Add(guidePatience); ; time.Sleep(time.Second) {
		out, err := g.command(script).CombinedOutput()
		if err == nil && regexp.MustCompile(want).Match(out) {
			g.t.Logf("%s\n%s", script, out)
			return
		}
		if time.Now().After(deadline) {
			g.t.Fatalf("%s: %v, want %q in\n%s", script, err, want, out)
		}
	}
}

// startKafka starts a Kafka whose default retention is 30 days, and returns its address.
func (g *guide) startKafka() string {
	thirdparty.StartKafka(g.t, g.kafka, brokertest.FreeAddress(g.t), "log.retention.hours=720")
	g.shows("", "leat topic list --bootstrap "+g.kafka)
	return g.kafka
}
