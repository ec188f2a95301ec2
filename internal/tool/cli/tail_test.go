package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/clitest"
)

// transactions writes one transaction per value, with a record for each word. It waits until the last transaction has
// ended in the partition.
func (l *leat) transactions(topic string, partition int32, values ...string) {
	l.T.Helper()
	c, err := client.New(client.Config{Bootstrap: []string{l.Addr}})
	if err != nil {
		l.T.Fatal(err)
	}
	defer c.Close()
	newProducer := func() *client.Producer {
		p, err := c.NewProducer(l.T.Context(), client.ProducerConfig{TransactionalID: topic})
		if err != nil {
			l.T.Fatal(err)
		}
		return p
	}
	p := newProducer()
	defer p.Close()
	to, err := p.Topic(l.T.Context(), topic)
	if err != nil {
		l.T.Fatal(err)
	}
	for _, records := range values {
		records, aborted := strings.CutSuffix(records, " aborted")
		for value := range strings.FieldsSeq(records) {
			if err := to.Append(partition, 1, nil, []byte(value), nil); err != nil {
				l.T.Fatal(err)
			}
		}
		if err := p.Flush(l.T.Context()); err != nil {
			l.T.Fatal(err)
		}
		if err := p.EndTransaction(l.T.Context(), !aborted); err != nil {
			l.T.Fatal(err)
		}
	}
	newProducer().Close() // initializing the ID waits for its last transaction to end
}

func TestLastRecordsOfTransactions(t *testing.T) {
	l := newLeat(t)
	topic := clitest.Name("transactions")
	l.Run("", "topic", "create", topic, "--partitions", "2", "--replication-factor", "1")
	l.transactions(topic, 0, "a b", "c", "x y z aborted")
	l.transactions(topic, 1, "d")
	for _, c := range []struct{ from, flag, want string }{
		{"-1", "--read-committed", "c d"},
		{"-2", "--read-committed", "b c d"},
		{"-3", "--read-committed", "a b c d"},
		{"-100", "--read-committed", "a b c d"},
		{"-9223372036854775808", "--read-committed", "a b c d"},
		{"-1", "--read-committed=false", "d z"},
		{"-4", "--read-committed=false", "c d x y z"},
	} {
		got := strings.Fields(l.Run("", "consume", topic, "--from", c.from, c.flag, "--until-end"))
		slices.Sort(got)
		if strings.Join(got, " ") != c.want {
			t.Errorf("--from %s %s shows %v, want %s", c.from, c.flag, got, c.want)
		}
	}
}

func TestConsumeShowsCommittedRecords(t *testing.T) {
	l := newLeat(t)
	topic := clitest.Name("committed")
	l.Run("", "topic", "create", topic, "--partitions", "1", "--replication-factor", "1")
	l.transactions(topic, 0, "a aborted", "a")
	if got := l.Run("", "consume", topic, "--until-end"); got != "a\n" {
		t.Errorf("got %q, want the record once", got)
	}
	open, err := kgo.NewClient(kgo.SeedBrokers(l.Addr), kgo.TransactionalID(topic), kgo.TransactionTimeout(10*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if err := errors.Join(open.BeginTransaction(), open.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("b")}).FirstErr()); err != nil {
		t.Fatal(err)
	}
	if got := l.Run("", "consume", topic, "--until-end"); !strings.HasSuffix(got, "rest\na\n") || !strings.Contains(got, "hides partition 0 from offset 4 on") {
		t.Errorf("got %q, want a note about the open transaction, and the committed record", got)
	}
}

// Whatever gaps a log has, its last n records are found without reading much more than necessary.
func TestLastRecordsWithGaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Int64Range(0, 100).Draw(t, "start")
		end := start
		var records []int64
		for _, gap := range rapid.SliceOf(rapid.OneOf(rapid.Just(0), rapid.IntRange(0, 5000))).Draw(t, "gaps") {
			end += int64(gap)
			records = append(records, end)
			end++
		}
		end += rapid.Int64Range(0, 5000).Draw(t, "gap before the end")
		n := rapid.IntRange(1, 50).Draw(t, "n")
		lowest := end
		got, err := firstOfLast(int64(n), start, end, func(from, to int64, each func(int64) error) error {
			if from < start || from >= to || to > end {
				return fmt.Errorf("read from %d to %d of %d to %d", from, to, start, end)
			}
			lowest = min(lowest, from)
			for _, offset := range records {
				if offset >= from && offset < to {
					if err := each(offset); err == io.EOF {
						return nil
					} else if err != nil {
						return err
					}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		shown := 0
		for _, offset := range records {
			if offset >= got {
				shown++
			}
		}
		if want := min(n, len(records)); shown != want {
			t.Fatalf("from offset %d on there are %d records, want %d", got, shown, want)
		}
		if needed := end - got; end-lowest > 6*needed+2*nextStep {
			t.Fatalf("read %d offsets back to find a record %d back", end-lowest, needed)
		}
	})
}
