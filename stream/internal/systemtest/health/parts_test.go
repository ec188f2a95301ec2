package health_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

const second, minute = time.Second, time.Minute

type (
	text     = topology.Record[string, string]
	batch    = sink.Batch[string, string]
	database = sinktest.Target[string, string]
)

var errDown = topology.Temporary(errors.New("the service is down"))

func first(v, _ string) string { return v }

func firstOfLeft(v, _ string, _ bool) string { return v }

func number(v string) int64 {
	n, _ := strconv.ParseInt(v, 10, 64)
	return n
}

// timeInValue takes the value of a record for its time in milliseconds.
var timeInValue = topology.EventTime(func(v string) time.Time { return time.UnixMilli(number(v)) })

// withTime makes records whose values are times.
func withTime(value func(i int) int64) maker {
	return func(i int) plan.Record { return sentRecord(fmt.Sprint("k", i%100), fmt.Sprint(value(i))) }
}

// call lets the app make a call for each record.
func (r *rig) call(f func(context.Context, *text) error, options ...topology.AsyncOption) {
	r.From(in).MapValuesAsync("call", func(ctx context.Context, t *text) (string, error) { return t.Value, f(ctx, t) }, options...).To(out)
}

// taking returns a function that takes some time.
func (r *rig) taking(d time.Duration) func(string) { return func(string) { r.sleep(d) } }

func (r *rig) count(windows topology.Windows, options ...topology.SourceOption) {
	r.From(in, options...).GroupByKey().Window(windows).Count("counts", topology.OnWindowClose())
}

var (
	everyHalfMinute = topology.RecordsEvery(30 * second)
	mostMatch       = topology.MatchedAtLeast(0.9)
	mostPass        = topology.PassedAtLeast(0.9)
)

func (r *rig) join(expected ...topology.Expectation) {
	r.From(in).JoinTable(r.From(rows).ToTable("table"), first, topology.Named("join")).Expect(expected...).To(out)
}

// retryBad lets the app send the records with the value "bad" round a loop, which takes half a minute.
func (r *rig) retryBad(ofDone ...topology.Expectation) {
	again := r.From(topic("failed"), topology.Feedback()).Delay("pause", func(*text) time.Time { return time.Now().Add(30 * second) }, topology.WallClock(0))
	branches := r.From(in).Merge(again).Branch(func(v string) bool { return v == "bad" })
	branches[0].To(topic("failed"))
	branches[1].Expect(ofDone...).To(out)
}

// changed makes the records of before for half a minute, and then those of after.
func (r *rig) changed(before, after maker) maker { return r.changedAfter(30*second, before, after) }

// changedAfter makes records with before until d has passed, and then switches to after.
func (r *rig) changedAfter(d time.Duration, before, after maker) maker {
	return func(i int) plan.Record { return map[bool]maker{false: before, true: after}[r.after(d)](i) }
}

func always(value string) maker {
	return func(i int) plan.Record { return sentRecord(fmt.Sprint("k", i%100), value) }
}

// commitEvery writes a record each second, in transactions of some length.
func (r *rig) commitEvery(topic string, d time.Duration) {
	other := r.transactional()
	r.background.Go(func() {
		for n := 0; r.ctx.Err() == nil; {
			err := other.BeginTransaction()
			for end := time.Now().Add(d); err == nil && time.Now().Before(end) && r.sleep(second); n++ {
				err = other.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Partition: int32(n % 2), Key: []byte{byte(n % 2)}, Value: []byte("0")}).FirstErr()
			}
			if err = errors.Join(err, other.EndTransaction(r.ctx, kgo.TryCommit)); err != nil && r.ctx.Err() == nil {
				r.Error(err)
				return
			}
		}
	})
}

func unknownKeys(i int) plan.Record { return sentRecord(fmt.Sprint("K-", i%100), "v") }

// steady feeds the input with five records a second.
func steady(r *rig) { r.feed("in", 10, 2*second, plain) }

// history makes n records of the last year.
func history(n int) maker {
	return func(i int) plan.Record {
		next := plain(i)
		next.Timestamp -= int64(n-i) * (365 * 24 * time.Hour).Milliseconds() / int64(n)
		return next
	}
}

func keep(r *rig, f func(n int64) bool) {
	r.From(in).Filter(func(v string) bool { return f(number(v)) }).To(out)
}

// mixed makes one of n records with rare, and the others with usual.
func mixed(n int, rare, usual maker) maker {
	return func(i int) plan.Record { return map[bool]maker{true: rare, false: usual}[i%n == 0](i) }
}

type order struct {
	Amount int    `json:"amount"`
	Cents  int    `json:"cents"`
	Coupon string `json:"coupon,omitempty"`
	Buyer  struct{ ID, City string }
}

func ordersIn(name string) topology.Topic[string, order] {
	return topology.NewTopic(name, serde.String, serde.For[order]())
}

// orders decodes the input, and returns the ID of each order's buyer.
func (r *rig) orders() *topology.Stream[string, string] {
	return r.From(ordersIn("in")).MapValues(func(o order) string { return o.Buyer.ID })
}

// readOrders lets the app decode its input, whose values change after some time.
func (r *rig) readOrders(before string, after time.Duration, then maker) {
	r.orders().To(out)
	r.feed("in", 5, second, r.changedAfter(after, always(before), then))
}

// emitChanges lets a processor pass on a value if it differs from the last one of its key, which most are expected to do.
func (r *rig) emitChanges() {
	last := topology.NewKeyValueStore("last", serde.String, serde.String)
	changes := topology.NewOutput("changes", serde.String, serde.String)
	processed := r.From(in).Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{last}, Outputs: []topology.ProcessorOutput{changes},
		Process: func(c *topology.ProcessorContext, t *text) error {
			if was, _, err := last.Get(c, t.Key); err != nil || was == t.Value {
				return err
			}
			return errors.Join(last.Put(c, t.Key, t.Value), changes.Forward(c, t.Key, t.Value))
		},
	}, topology.Named("detector"))
	processed.Output(changes).Expect(mostPass).To(out)
}
