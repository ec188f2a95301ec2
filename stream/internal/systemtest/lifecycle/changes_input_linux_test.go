package lifecycle_test

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/kafka/client"
)

// This file plays a shopJob's producers, and moves retention and compaction along with them.

// Event time is measured from shopOpening. Each order advances it by orderInterval.
var shopOpening = time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC)

const (
	orderInterval  = 2 * time.Minute
	orderRetention = 12 * time.Hour
	productCount   = 7
	// closedShop gets orders only in the first hour, so only a deploy can change its total.
	closedShop = "closed"
)

// shopInput is what the producers have written.
type shopInput struct {
	// placed has all valid orders, by number. retained has the records in their topic, including duplicates and malformed ones.
	placed    []placedOrder
	retained  []*kgo.Record
	malformed int
	catalog   shopCatalog
	// hasNewFormat is set once the producer has renamed Count to Quantity.
	hasNewFormat bool
	// expiredUntil is the time before which the orders have been deleted.
	expiredUntil time.Duration
}

// shopCatalog describes the contents of the job's tables at one moment.
type shopCatalog struct {
	cents [productCount]int64
	// Clerk n works in shop n%3. Shop 0 is in a region with a rising tax, and shop 1 keeps moving to another region.
	clerks, risingTax, movingRegion int64
}

// placedOrder is what the independent computation knows about an order.
type placedOrder struct {
	number, product, quantity int64
	shop                      string
	isTest, isSentTwice       bool
	catalog                   shopCatalog
}

func (o placedOrder) hour() int64 { return o.number / int64(time.Hour/orderInterval) }

func (in *shopInput) now() time.Duration { return time.Duration(len(in.placed)) * orderInterval }

// produce writes some values with the same key. It waits for them, so the input is in order however slow the machine is.
func (r *shopRig) produce(topic string, key int64, values ...any) (records []*kgo.Record) {
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, key), Value: get(json.Marshal(value))(r), Timestamp: shopOpening.Add(r.now())})
	}
	r.must(r.producer.ProduceSync(r.Context(), records...).FirstErr())
	return records
}

func (r *shopRig) writeProduct(product int64) {
	r.produce("products", product, shopProduct{Cents: r.catalog.cents[product], Stock: int64(len(r.placed))})
}

// trade advances all inputs by one order.
func (r *shopRig) trade() {
	n := int64(len(r.placed))
	product := n % productCount
	if n%2 == 0 { // only one price rises during each rollout, so a single number says which prices a rebuild has loaded
		product = int64(r.release.number % productCount)
		r.catalog.cents[product]++
	}
	r.writeProduct(product)
	if n%5 == 0 {
		r.changeDirectory(n / 5)
		r.expire()
		r.compact()
	}
	r.placeOrder(n)
}

func (r *shopRig) placeOrder(n int64) {
	o := placedOrder{
		number: n, product: n % productCount, quantity: 1 + n*n%101, shop: fmt.Sprint("shop-", n%5),
		isTest: n%11 == 0, isSentTwice: n%13 == 0, catalog: r.catalog,
	}
	if o.hour() == 0 && n%4 == 0 {
		o.shop = closedShop
	}
	order := shopOrder{Number: n, Shop: o.shop, Product: fmt.Sprint(o.product), Channel: "web"}
	if r.hasNewFormat {
		order.Quantity = o.quantity
	} else {
		order.Count = o.quantity
	}
	if o.isTest {
		order.Channel = "test"
	}
	values := []any{order}
	if o.isSentTwice {
		values = append(values, order)
	}
	if n%17 == 0 {
		values = append(values, "not an order")
		r.malformed++
	}
	r.retained = append(r.retained, r.produce("orders", n, values...)...)
	r.placed = append(r.placed, o)
}

func (r *shopRig) changeDirectory(step int64) {
	c := &r.catalog
	switch step % 3 {
	case 0:
		c.clerks++
		r.database.Query(r, fmt.Sprintf("INSERT INTO clerks VALUES (%d, %d)", c.clerks, c.clerks%3))
	case 1:
		c.risingTax++
		r.database.Query(r, fmt.Sprintf("UPDATE regions SET tax = %d WHERE id = 0", c.risingTax))
	case 2:
		c.movingRegion = c.movingRegion%20 + 1
		r.database.Query(r, fmt.Sprintf("UPDATE shops SET region_id = %d WHERE id = 1", c.movingRegion))
	}
}

// expire deletes old orders, as retention would. An hour passes in seconds here, so on a slow machine, retention could
// overtake a deploy. It stops short of that.
func (r *shopRig) expire() {
	r.expiredUntil = max(r.expiredUntil, min(r.now()-orderRetention, r.neededFrom-4*time.Hour))
	starts := map[client.Partition]int64{}
	for len(r.retained) > 0 && r.retained[0].Timestamp.Before(shopOpening.Add(r.expiredUntil)) {
		oldest := r.retained[0]
		starts[client.Partition{Topic: oldest.Topic, Partition: oldest.Partition}] = oldest.Offset + 1
		r.retained = r.retained[1:]
	}
	if len(starts) > 0 {
		r.must(r.client.DeleteRecords(r.Context(), starts))
	}
}

// compact lets the broker compact the products after an hour, but only as far as the job is known to have read them.
func (r *shopRig) compact() {
	until := shopOpening.Add(min(r.now(), r.checkedUntil+30*time.Minute) - time.Hour)
	lag := map[string]string{"min.compaction.lag.ms": fmt.Sprint(time.Since(until).Milliseconds())}
	r.must(r.client.AlterConfigs(r.Context(), client.TopicResource("products"), lag))
}

// tradeFor lets some event time pass as quickly as possible.
func (r *shopRig) tradeFor(d time.Duration) {
	for range d / orderInterval {
		r.trade()
	}
}

// tradeUntil keeps all inputs changing until check returns nil.
func (r *shopRig) tradeUntil(check func() error) {
	r.Helper()
	const pace = 400 * time.Millisecond
	for deadline := time.Now().Add(shopTimeout); ; time.Sleep(pace) {
		r.trade()
		err := check()
		if err == nil {
			return
		}
		if r.Failed() || time.Now().After(deadline) {
			r.Fatalf("at %v, with the orders since %v: %v", r.now(), r.expiredUntil, err)
		}
	}
}
