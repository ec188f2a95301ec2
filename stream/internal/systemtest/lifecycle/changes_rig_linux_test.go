package lifecycle_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// The rig measures event time from shopOpening. Each order advances it by orderInterval.
var shopOpening = time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC)

const (
	orderInterval = 30 * time.Second
	productCount  = 7
	// closedShop gets orders only in the first hour, so only a deploy can change its total.
	closedShop = "closed"
)

// shopRig runs a shopJob, and plays its producers.
type shopRig struct {
	*cluster
	database *pgtest.Server
	producer *kgo.Client

	job     shopJob
	serving *shopProcess

	// placed has all valid orders. written has all records in their topic, including duplicates and malformed ones.
	placed    []placedOrder
	written   []*kgo.Record
	malformed int
	// expiredUntil is the time before which the orders have been deleted.
	expiredUntil time.Duration
	// verified has each cell's value when it was last checked.
	verified map[cell]int64
}

// placedOrder is what the independent computation knows about an order.
type placedOrder struct {
	shopSale
	at     time.Duration
	isTest bool
	// isInTotal is false for the test orders since the filter's fix. The total keeps the earlier ones.
	isInTotal bool
}

// newShopRig returns a rig whose job has been running for some hours.
func newShopRig(t *testing.T, job shopJob) *shopRig {
	const partitions = 2
	r := &shopRig{database: pgtest.NewPublisher(t, brokertest.FreeAddress(t)), job: job, verified: map[cell]int64{}}
	r.database.Query(t, shopSchema)
	r.cluster = newCluster(t, brokertest.InMemoryDisk(), brokertest.Set("log.cleaner.backoff.ms", "500")).create(partitions, "orders", "malformed")
	r.config.CommitInterval = 0 // the default
	compacted := map[string]string{"cleanup.policy": "compact", "segment.ms": "3600000", "min.cleanable.dirty.ratio": "0"}
	r.must(r.client.CreateTopics(t.Context(), client.NewTopic{Name: "products", Partitions: partitions, Replication: -1, Config: compacted}))
	r.producer = get(kgo.NewClient(kgo.SeedBrokers(r.broker.Addr()), kgo.ProducerLinger(0)))(t)
	t.Cleanup(r.producer.Close)

	for product := range int64(productCount) {
		r.produce(r.restock(product))
	}
	r.serving = r.launch(job)
	r.expectResults() // otherwise compaction could remove the first products before the job has read them
	for range 6 {
		r.tradeFor(time.Hour)
		r.expectResults()
	}
	await.True(t, "compaction has removed the first products", func() bool {
		return r.read(client.Partition{Topic: "products"})[0].Timestamp > shopOpening.UnixMilli()
	})
	return r
}

func (r *shopRig) now() time.Duration { return time.Duration(len(r.placed)) * orderInterval }

func (r *shopRig) record(topic string, key int64, value any) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: fmt.Append(nil, key), Value: get(json.Marshal(value))(r), Timestamp: shopOpening.Add(r.now())}
}

func (r *shopRig) produce(records ...*kgo.Record) {
	r.must(r.producer.ProduceSync(r.Context(), records...).FirstErr())
}

func centsOf(product int64) int64 { return 100 + 30*product }

// restock returns an update of a product. Prices never change, so a lookup gives the same result in a rebuild.
func (r *shopRig) restock(product int64) *kgo.Record {
	return r.record("products", product, shopProduct{Cents: centsOf(product), Stock: int64(len(r.placed))})
}

// nextOrder returns the records for one more order. Two versions can disagree about test orders and duplicates, and the rig
// doesn't know the offsets of a cutover. So it writes those only if isSteady is set.
func (r *shopRig) nextOrder(isSteady bool) []*kgo.Record {
	n := int64(len(r.placed))
	product := n % productCount
	quantity := 1 + n*n%101
	order := shopOrder{Number: n, Shop: fmt.Sprint("shop-", n%5), Product: fmt.Sprint(product), Channel: "web"}
	if hasNewFormat := r.job.addsTax; hasNewFormat {
		order.Quantity = quantity
	} else {
		order.Count = quantity
	}
	if r.now() < time.Hour && n%4 == 0 {
		order.Shop = closedShop
	}
	isTest := isSteady && n%11 == 0
	if isTest {
		order.Channel = "test"
	}

	records := []*kgo.Record{r.record("orders", n, order)}
	if isSteady && r.job.hasDistinct && n%13 == 0 {
		records = append(records, r.record("orders", n, order))
	}
	if n%37 == 0 {
		records = append(records, r.record("orders", n, "not an order"))
		r.malformed++
	}
	r.written = append(r.written, records...)
	records = append(records, r.restock(product))

	sold := shopSale{Number: n, Cents: quantity * centsOf(product), Shop: order.Shop, Product: order.Product}
	r.placed = append(r.placed, placedOrder{shopSale: sold, at: r.now(), isTest: isTest, isInTotal: !isTest || !r.job.dropsTests})
	return records
}

// tradeFor writes all kinds of orders at once. The job must process them before the next deploy.
func (r *shopRig) tradeFor(d time.Duration) {
	var records []*kgo.Record
	for range d / orderInterval {
		records = append(records, r.nextOrder(true)...)
	}
	r.produce(records...)
}

// tradeUntilHalfPast brings all partitions so far into an hour that it is clear which windows have closed.
func (r *shopRig) tradeUntilHalfPast() {
	var records []*kgo.Record
	for r.now()%time.Hour != 30*time.Minute {
		records = append(records, r.nextOrder(false)...)
	}
	r.produce(records...)
}

// tradeUntil keeps all inputs changing until a condition holds.
func (r *shopRig) tradeUntil(what string, holds func() bool) {
	r.Helper()
	const pace = 400 * time.Millisecond
	var last time.Time
	await.True(r, what, func() bool {
		if r.Failed() {
			r.FailNow()
		}
		if time.Since(last) < pace {
			return false
		}
		last = time.Now()
		r.produce(r.nextOrder(false)...)
		if n := len(r.placed); n%4 == 0 {
			r.database.Query(r, fmt.Sprintf(`INSERT INTO clerks (shop_id) VALUES (%d); UPDATE regions SET tax = tax + 1 WHERE id = 0;
				UPDATE shops SET region_id = 1 - region_id WHERE id = 0`, n%3))
		}
		return holds()
	})
}

// expireUntil deletes the earlier orders, as retention would.
func (r *shopRig) expireUntil(at time.Duration) {
	starts := map[client.Partition]int64{}
	for _, record := range r.written {
		if record.Timestamp.Before(shopOpening.Add(at)) {
			starts[client.Partition{Topic: record.Topic, Partition: record.Partition}] = record.Offset + 1
		}
	}
	r.must(r.client.DeleteRecords(r.Context(), starts))
	r.expiredUntil = max(r.expiredUntil, at)
}

// shopProcess is a process that can be stopped without waiting for it.
type shopProcess struct {
	*stream.App
	beginStop context.CancelFunc
	// alive ends when Run has returned.
	alive context.Context
}

func (r *shopRig) launch(job shopJob) *shopProcess {
	app := get(stream.New(get(job.topology(r.database.URL).Build())(r), r.config))(r)
	ctx, beginStop := context.WithCancel(r.Context())
	alive, end := context.WithCancel(context.Background())
	go func() {
		defer end()
		if err := app.Run(ctx); err != nil {
			r.Error(err)
		}
	}()
	r.Cleanup(func() { <-alive.Done() })
	return &shopProcess{app, beginStop, alive}
}

// rollOut replaces the serving process as Kubernetes would.
func (r *shopRig) rollOut(job shopJob) {
	r.Helper()
	compared := get(admin.ComparePlan(r.Context(), get(job.topology(r.database.URL).Build())(r), r.config))(r)
	r.Log(compared)
	if !compared.Compatible() {
		r.Fatal("the deploy is refused")
	}
	next := r.launch(job)
	r.tradeUntil("the new process is ready", func() bool { return next.Ready() == nil })
	r.serving.beginStop()
	r.tradeUntil("the new process has taken over", func() bool { return r.serving.alive.Err() != nil && len(next.Health().Tasks) > 0 })
	r.serving = next
	r.job = job
	for range 5 { // each open shop gets an order from the new version
		r.produce(r.nextOrder(false)...)
	}
}
