//go:build unix

package broker_test

import (
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// One partition has more segments than the process may have open files. The limit applies to the whole process, so this
// test can't be parallel.
func TestBrokerStaysWithinTheLimitOnOpenFiles(t *testing.T) {
	slow.Extra(t)
	const segments = 200
	var original syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &original); err != nil {
		t.Fatal(err)
	}
	setLimit := func(limit syscall.Rlimit) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
			t.Fatal(err)
		}
	}
	setLimit(syscall.Rlimit{Cur: 128, Max: original.Max})
	t.Cleanup(func() { setLimit(original) })

	b := brokertest.Start(t, brokertest.Dir(t.TempDir()))
	ctx := crashContext(t)
	c := crashClient(t, b, kgo.RecordRetries(0), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	if _, err := kadm.NewClient(c).CreateTopic(ctx, 1, 1, map[string]*string{"segment.bytes": new("2048")}, "orders"); err != nil {
		t.Fatal(err)
	}
	for n := range segments {
		if err := c.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: make([]byte, 1500)}).FirstErr(); err != nil {
			t.Fatalf("write segment %d: %v", n, err)
		}
	}
	reader := crashClient(t, b, kgo.ConsumeTopics("orders"))
	for read := 0; read < segments; {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read segment %d: %v", read, err)
		}
		read += fetches.NumRecords()
	}
}
