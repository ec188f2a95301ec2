package cli

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
)

func TestNamesAreEscaped(t *testing.T) {
	t.Parallel()
	const bad = "evil\x1b[2J\xff\u009b\nforged"
	l := leatAt(t, brokertest.Start(t).Addr())
	l.Run("", "topic", "create", "t")
	l.JoinWith("t", bad, bad, 0)
	for _, args := range [][]string{{"group", "list"}, {"group", "list", "--json"}, {"group", "describe", bad}, {"group", "describe", bad, "--json"}} {
		out := l.Run("", args...)
		if !strings.Contains(out, `evil\u001b`) || !utf8.ValidString(out) || strings.ContainsAny(out, "\x1b\u009b") || strings.Contains(out, "\nforged") {
			t.Errorf("%q prints %q", args, out)
		}
	}
	l.Run(bad+"\n", "produce", "t")
	if out := l.Run("", "consume", "t", "--until-end"); out != bad+"\n" {
		t.Errorf("a pipe gets the records as %q", out)
	}
}

func TestConsumeSkipsUnreadable(t *testing.T) {
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, brokertest.Set("batch.validation.enable", "false")).Addr())
	l.Run("", "topic", "create", "t")
	raw, err := kgo.NewClient(kgo.SeedBrokers(l.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(1, nil, nil, nil)
	corrupt := record.Batch(builder.Build(nil))
	corrupt.Records()[0] = 0x7e
	corrupt.SetCRC()
	for _, value := range []string{"first\n", "second\n"} {
		l.Run(value, "produce", "t")
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), raw)
		if err != nil {
			t.Fatal(err)
		}
		for _, topic := range metadata.Topics {
			if *topic.Topic != "t" {
				continue
			}
			request := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", TopicID: topic.TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: corrupt}}}}}
			if _, err := request.RequestWith(t.Context(), raw.Broker(int(topic.Partitions[0].Leader))); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := l.Try(t.Context(), "", "consume", "t", "--until-end"); err == nil || !strings.Contains(err.Error(), "--skip-unreadable") {
		t.Errorf("without the flag: %v", err)
	}
	for _, from := range []string{"start", "-2"} {
		out := l.Run("", "consume", "t", "--until-end", "--skip-unreadable", "--from", from)
		for _, want := range []string{"first\n", "offsets 1 to 1", "second\n", "offsets 3 to 3"} {
			if !strings.Contains(out, want) {
				t.Errorf("from %s: %q is not in %q", from, want, out)
			}
		}
	}
}
