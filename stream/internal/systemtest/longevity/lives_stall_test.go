package longevity

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

// patience is so short that a busy machine can cause stalls. That is harmless, because a life never asserts that there is no problem at
// some moment. It waits until a problem is there while the cause lasts, and until it has gone afterwards.
const patience = 1500 * time.Millisecond

var stalls = []string{status.StuckProcess, status.StuckTasks, status.StuckInput, status.StuckCalls, status.StuckSink, status.FallingBehind}

// reports reports whether a process has a problem of one of these kinds, whose cause is still there.
func (l *life) reports(kinds ...string) bool {
	return slices.ContainsFunc(l.problems(), func(p report.Problem) bool { return slices.Contains(kinds, p.Kind) })
}

func (l *life) problems() (all []report.Problem) {
	for _, p := range l.processes {
		all = append(all, p.Health().Problems...)
	}
	return slices.DeleteFunc(all, func(p report.Problem) bool { return p.Ending })
}

// stall blocks the input with another producer's open transaction, which causes no error in the app.
func stall(l *life) {
	inputs := l.inputs()
	topic := inputs[l.IntN(len(inputs))]
	abort := l.openTransaction(topic, 1)
	l.say("a transaction is open in partition 0 of %s", topic)
	l.write()
	l.await("a process reports that the input waits for the transaction", func() bool {
		return slices.ContainsFunc(l.problems(), func(p report.Problem) bool {
			return p.Kind == status.StuckInput && p.Subject == topic
		})
	})
	abort()
}

// importer returns the other producer's transactional ID.
func (l *life) importer() string { return l.prefix + "importer" }

// openTransaction lets another producer write a record to each of a topic's first partitions.
func (l *life) openTransaction(topic string, partitions int32) (abort func()) {
	other, err := kgo.NewClient(kgo.SeedBrokers(l.address), kgo.SASL(secured.Login(secured.Tester)), kgo.TransactionalID(l.importer()),
		kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	l.must(err)
	l.t.Cleanup(other.Close)
	l.must(other.BeginTransaction())
	for p := range partitions {
		l.must(other.ProduceSync(l.t.Context(), &kgo.Record{Topic: topic, Partition: p, Key: []byte("a"), Value: []byte("never committed")}).FirstErr())
	}
	return func() { l.must(other.EndTransaction(l.t.Context(), kgo.TryAbort)) }
}
