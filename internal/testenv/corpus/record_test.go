package corpus_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// job is the work of one producer. The programs that run the clients read a list of them as JSON.
type job struct {
	Codec         string
	Level         int // 0 is the default of the client
	TransactionID string
	Batches       []batch
}

type batch struct {
	Abort   bool
	Records []record.Record
}

// firstTime is the timestamp of the first record of each log, in ms.
const firstTime = 1_700_000_000_000

// jobsOf returns the jobs for a log: each codec at a low and a high level. Later jobs replace and delete keys of earlier ones.
func jobsOf(log string, transactions bool) []job {
	jobs := []job{{Codec: "none"}, {Codec: "gzip", Level: 1}, {Codec: "gzip", Level: 9}, {Codec: "snappy"}, {Codec: "lz4"},
		{Codec: "lz4", Level: 12}, {Codec: "zstd", Level: 1}, {Codec: "zstd"}, {Codec: "zstd", Level: 22}}
	source := rand.NewChaCha8([32]byte{})
	now := int64(firstTime)
	random := rand.New(source)
	batchOf := func(n int, value func(i int) []byte) (b batch) {
		for i := range n {
			now += 10
			r := record.Record{Timestamp: now - random.Int64N(30), Key: fmt.Appendf(nil, "%s-%d", log, random.IntN(400)), Value: value(i)}
			if i%4 == 1 {
				r.Headers = []record.Header{{Key: "trace", Value: fmt.Append(nil, i)}, {Key: "null"}, {Key: "trace", Value: []byte{}}}
			}
			if i%50 == 7 && log != "compacted" {
				r.Key = nil
			}
			b.Records = append(b.Records, r)
		}
		return b
	}
	event := func(i int) []byte {
		if i%20 > 17 {
			return [][]byte{nil, {}}[i%2]
		}
		return fmt.Appendf(nil, `{"id":%d,"page":"/products/%d","browser":"a browser with a long name, version 12"}`, i, i*7%50)
	}
	noise := func(int) []byte {
		value := make([]byte, 500)
		_, _ = source.Read(value)
		return value
	}
	for i := range jobs {
		j := &jobs[i]
		j.Batches = []batch{batchOf(1, event), batchOf(3, noise), batchOf(100, event)}
		if j.Codec != "none" {
			repeats := 2000 // several blocks of each codec
			if j.Level == 22 {
				repeats = 20_000
			}
			j.Batches = append(j.Batches, batchOf(4, func(int) []byte { return bytes.Repeat([]byte("a leat feeds a mill "), repeats) }))
		}
		if transactions && i%3 == 0 {
			j.TransactionID = fmt.Sprint(log, i)
			aborted := batchOf(10, event)
			aborted.Abort = true
			j.Batches = append(j.Batches, aborted, batchOf(2, event))
		}
	}
	return jobs
}

// TestRecord records the corpus again. See the documentation of the package.
func TestRecord(t *testing.T) {
	if os.Getenv("LEAT_UPDATE_DOCS") == "" {
		t.Skip("set LEAT_UPDATE_DOCS=1 to replace the files in testdata")
	}
	address, data := brokertest.FreeAddress(t), t.TempDir()
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "log.dirs="+data, "log.retention.ms=-1", "log.roll.ms=600000",
		"log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0", "message.max.bytes=4194304")
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	must(t, err)
	defer c.Close()
	java := func(args ...string) []string {
		return thirdparty.Java(thirdparty.KafkaJars(t), append([]string{"testdata/producers/Corpus.java"}, args...)...)
	}
	logs := []string{"java", "librdkafka", "sarama", "franz-go", "kafka-go", "compacted"}
	for _, log := range logs {
		topic := client.NewTopic{Name: log, Partitions: 1, Replication: 1}
		jobs := jobsOf(log, log != "kafka-go")
		command := []string{"go", "-C", "../../../benchmarks/competitors", "run", "./corpus", log}
		switch log {
		case "java":
			command = java("write")
		case "librdkafka":
			command = []string{thirdparty.Python(t), "testdata/producers/librdkafka.py"}
		case "compacted":
			command = java("write")
			topic.Config = map[string]string{"cleanup.policy": "compact"}
			// The second producer replaces the only record of the first, whose batch stays without records. The last record
			// begins a new segment, so that Kafka compacts the others.
			for _, at := range []int64{firstTime + 60_000, firstTime + 61_000, time.Now().Add(30 * time.Minute).UnixMilli()} {
				r := record.Record{Timestamp: at, Key: []byte("compacted-last"), Value: []byte("value")}
				jobs = append(jobs, job{Codec: "none", Batches: []batch{{Records: []record.Record{r}}}})
			}
		}
		must(t, c.CreateTopics(t.Context(), topic))
		input, err := json.Marshal(jobs)
		must(t, err)
		run(t, input, append(command, address, log))
	}
	end, err := c.ListOffset(t.Context(), client.Partition{Topic: "compacted"}, client.LatestOffset)
	must(t, err)
	await.True(t, "Kafka has compacted", func() bool {
		checkpoint, _ := os.ReadFile(filepath.Join(data, "cleaner-offset-checkpoint"))
		return strings.Contains(string(checkpoint), fmt.Sprintln("compacted 0", end-1))
	})
	must(t, os.WriteFile("testdata/expected.txt", run(t, nil, java(append([]string{"read", address}, logs...)...)), 0o644))
	for _, log := range logs {
		segments, err := filepath.Glob(filepath.Join(data, log+"-0", "*.log"))
		must(t, err)
		var all []byte
		for _, name := range segments {
			segment, err := os.ReadFile(name)
			must(t, err)
			all = append(all, segment...)
		}
		must(t, os.WriteFile(filepath.Join("testdata", log+".batches"), all, 0o644))
	}
}

// run returns the output of a command.
func run(t *testing.T, input []byte, command []string) []byte {
	t.Helper()
	var log strings.Builder
	c := exec.CommandContext(t.Context(), command[0], command[1:]...)
	c.Stdin = bytes.NewReader(input)
	c.Stderr = &log
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", command, err, &log)
	}
	return out
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
