package cli

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A killed reset can leave a transaction open in the plan topic. The next reset fences it only after its survey.
func TestSurveyOfAResetIgnoresOpenTransactions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := newLeat(t)
	id, in := clitest.Name("shop"), clitest.Name("in")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l.Run("", "topic", "create", in, "--partitions", "1")
	l.Run("a:1\n", "produce", in, "--key-separator", ":")
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).GroupByKey().Count("counts")
	p, err := top.Build()
	must(err)
	app, err := stream.New(p, stream.Config{AppID: id, Bootstrap: []string{l.Addr}})
	must(err)
	running, stop := context.WithTimeout(t.Context(), await.Timeout)
	ended := make(chan error, 1)
	go func() { ended <- app.Run(running) }()
	err = app.Await(running, stream.Position{Topic: in, Offset: 1})
	stop()
	must(errors.Join(err, <-ended))

	killed, err := kgo.NewClient(kgo.SeedBrokers(l.Addr), kgo.TransactionalID(clitest.Name("killed")), kgo.TransactionTimeout(10*time.Minute))
	must(err)
	defer killed.Close()
	must(killed.BeginTransaction())
	must(killed.ProduceSync(t.Context(), &kgo.Record{Topic: plan.ManifestTopicName(id), Key: []byte(id + "/note")}).FirstErr())

	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	_, err = l.Try(ctx, "", "app", "reset", id, "--dry-run")
	must(errors.Join(err, ctx.Err()))
}
