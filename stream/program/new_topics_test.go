package program_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// laggingCluster returns the address of a cluster whose controller has the topics of countWords, while its broker denies them in
// its first answers.
func laggingCluster(t *testing.T, denials int) string {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, lines.Name, counts.Name, "other"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	broker := kmsg.NewMetadataResponseBroker()
	if _, err := fmt.Sscanf(strings.Replace(c.ListenAddrs()[0], ":", " ", 1), "%s %d", &broker.Host, &broker.Port); err != nil {
		t.Fatal(err)
	}
	// Unlike Kafka, the fake has an error for the offsets of a group that does not exist.
	admin, err := client.New(client.Config{Bootstrap: c.ListenAddrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if _, err := client.Admin(admin).CommitOffsets(t.Context(), "words", kadm.Offsets{"other": {0: {Topic: "other"}}}); err != nil {
		t.Fatal(err)
	}
	c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := r.(*kmsg.MetadataRequest).Topics
		if denials == 0 || !slices.ContainsFunc(asked, func(t kmsg.MetadataRequestTopic) bool { return t.Topic != nil && *t.Topic == counts.Name }) {
			return nil, nil, false
		}
		denials--
		answer := r.ResponseKind().(*kmsg.MetadataResponse)
		answer.Brokers = []kmsg.MetadataResponseBroker{broker}
		answer.ControllerID = broker.NodeID
		for _, topic := range asked {
			answer.Topics = append(answer.Topics, kmsg.MetadataResponseTopic{Topic: topic.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code})
		}
		return answer, nil, true
	})
	return c.ListenAddrs()[0]
}

func TestStartWithTopicsThatBrokersDoNotKnowYet(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, create := range []string{"--create-topics=true", "--create-topics=false"} {
		out, err := run(t, "to be", withStdin(countWords()), []string{"--bootstrap", laggingCluster(t, 5), "--data-dir", t.TempDir(), create})
		if want := "be 1\nto 1\n"; out != want || err != nil {
			t.Errorf("with %s, the program printed %q, %v, want %q", create, out, err, want)
		}
	}
	built, err := countWords().Build()
	if err != nil {
		t.Fatal(err)
	}
	app, err := stream.New(built, stream.Config{AppID: "words", Bootstrap: []string{laggingCluster(t, 5)}})
	if err != nil {
		t.Fatal(err)
	}
	if err := app.Check(t.Context()); err != nil {
		t.Errorf("without a program: %v", err)
	}
}

// The processes of a first deploy start together, and all try to create the topics.
func TestFirstStartOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false")
	for round := range 15 {
		var processes sync.WaitGroup
		for range 4 {
			name := fmt.Sprint("app", round)
			top := topology.New()
			top.From(topology.NewTopic(name+"-in", serde.String, serde.String, topology.Partitions(4))).GroupBy("by-word", strings.ToLower).
				Count("counts").To(topology.NewTopic(name+"-out", serde.String, serde.Int64))
			p := program.New(name, top)
			p.Args = []string{"--bootstrap", address, "--data-dir", t.TempDir(), "--http", "", "--until-end"}
			p.Stderr = io.Discard
			processes.Go(func() {
				if err := p.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		processes.Wait()
	}
}
