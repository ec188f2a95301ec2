package health_test

import (
	"errors"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
)

type (
	place  struct{}
	pay    struct{ Cents int }
	expire struct{}
)

// After a minute, the sender of the payments leaves out the amount.
func TestPaymentsOfASagaAreRejected(t *testing.T) {
	slow.Test(t)
	inVirtualTime(t, func(r *rig) {
		orders := eventsource.New[struct{}]("orders", eventsource.Partitions(1)).
			Command(func(_ struct{}, d *eventsource.Decision, _ place) error { d.After(10*second, expire{}); return nil }).
			Command(func(_ struct{}, d *eventsource.Decision, c pay) error {
				if c.Cents == 0 {
					return errors.New("the amount is missing")
				}
				d.Cancel[expire]()
				return nil
			}).
			Timeout(func(struct{}, *eventsource.Decision, expire) error { return nil }).
			Expect[place](mostPass).Expect[pay](mostPass, everyHalfMinute).Expect[expire](mostPass)
		eventsource.Add(r.Topology, orders)
		r.must(r.client.CreateTopics(r.ctx, client.NewTopic{Name: "orders-replies", Partitions: 1, Replication: 1},
			client.NewTopic{Name: "orders-commands", Partitions: 1, Replication: 1, Config: map[string]string{"message.timestamp.type": "LogAppendTime"}}))
		r.From(in).FlatMapValues(func(id string) []eventsource.Command {
			return []eventsource.Command{{ID: "place-" + id, Data: place{}}, {ID: "pay-" + id, Data: pay{map[bool]int{false: 100}[r.after(minute)]}}}
		}).To(orders.Commands())
		r.feed("in", 4, 2*second, plain)
		r.start()
		r.always("the app has no problem", minute, func() bool { return len(r.problems()) == 0 })
		r.within("both are reported", minute, func() bool {
			const unmet = "unmet-expectation orders"
			return r.has(unmet, "for pay, but") && r.has(unmet, "for expire, but") && !r.has(unmet, "for place")
		})
		r.always("rejected payments count as records", minute, func() bool { return !r.has("unmet-expectation", "RecordsEvery") })
	})
}
