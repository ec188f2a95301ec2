package stream_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// twoApps has the app crm, which writes each customer's city, and the app shop, which looks it up for each order.
type twoApps struct {
	*cluster
	signups, orders string
	crm, shop       *topology.Plan
	parcels         *reader
}

func newTwoApps(t *testing.T) *twoApps {
	a := &twoApps{cluster: newCluster(t)}
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	a.signups = a.topic("signups", 1)
	a.orders = a.topic("orders", 1)
	cities, parcels := text(a.topic("cities", 1)), text(a.topic("parcels", 1))
	a.parcels = a.reader(parcels.Name)
	crm, shop := topology.New(), topology.New()
	crm.From(text(a.signups)).MapValues(strings.TrimSpace).To(cities)
	shop.From(text(a.orders)).JoinTable(shop.From(cities).ToTable("city"), func(_, city string) string { return city }).To(parcels)
	a.crm = must(crm.Build())(t)
	a.shop = must(shop.Build())(t)
	return a
}

func (a *twoApps) startCRM() *running {
	app := a.start(a.crm, func(cfg *stream.Config) { cfg.AppID = a.prefix + "crm" })
	app.reach(stream.Running)
	return app
}

// moveAndOrder changes the customer's city, and then places an order.
func (a *twoApps) moveAndOrder(city string) {
	now := time.Now().UnixMilli()
	a.produce(a.signups, plan.Record{Timestamp: now, Key: []byte("ann"), Value: []byte(" " + city)})
	a.produce(a.orders, plan.Record{Timestamp: now + 1, Key: []byte("ann"), Value: []byte("tea")})
}

func (a *twoApps) expectParcel(city string) {
	a.t.Helper()
	a.parcels.until("a parcel", func(r plan.Record) bool {
		if string(r.Value) != city {
			a.t.Fatalf("the parcel goes to %s, want %s", r.Value, city)
		}
		return true
	})
}

func (a *twoApps) reportsCRM(app *running, kind string) bool {
	return slices.ContainsFunc(app.Health().Problems, func(p report.Problem) bool { return p.Kind == kind && p.Subject == a.prefix+"crm" })
}

func TestStoppedUpstreamAppIsAwaited(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	a := newTwoApps(t)
	asked := &requests{}
	shop := a.start(a.shop, func(cfg *stream.Config) { cfg.Dialer = asked.dial })
	shop.reach(stream.Running)
	crm := a.startCRM()
	await.True(t, "the reader finds the app that has started after it", func() bool {
		a.produce(a.orders, plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("stranger"), Value: []byte("tea")})
		return asked[kmsg.DescribeGroups].Load() > 1 // the first is about its own group
	})
	a.moveAndOrder("Oslo")
	a.expectParcel("Oslo")

	crm.stopped()
	a.moveAndOrder("Bergen")
	await.True(t, "health names the upstream app", func() bool { return a.reportsCRM(shop, "awaited-upstream") })
	crm = a.startCRM()
	a.expectParcel("Bergen")

	var fetches, lists int64
	await.True(t, "two idle snapshots of both apps without committed offsets", func() bool {
		if n := asked[kmsg.OffsetFetch].Load(); n != fetches {
			fetches = n
			lists = asked[kmsg.ListOffsets].Load()
		}
		return asked[kmsg.ListOffsets].Load() >= lists+6 // two can belong to the last complete one
	})

	if err := crm.EndInput(t.Context()); err != nil {
		t.Fatal(err)
	}
	crm.stopped()
	a.moveAndOrder("Bodø")
	a.expectParcel("Bergen")
	if a.reportsCRM(shop, "stalled-upstream") {
		t.Error("an app that has ended is reported")
	}
}

func TestEndOfInputWaitsForUpstreamApp(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	a := newTwoApps(t)
	a.startCRM().stopped()
	a.produce(a.signups, plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("ann"), Value: []byte("Oslo")})
	shop := a.start(a.shop, nil)
	shop.reach(stream.Running)
	ended := make(chan error, 1)
	go func() { ended <- shop.EndInput(t.Context()) }()
	await.True(t, "health names the upstream app", func() bool { return a.reportsCRM(shop, "awaited-upstream") })
	if len(ended) > 0 {
		t.Fatal("the input has ended without the sign-up")
	}
	crm := a.startCRM()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	crm.stopped()
	shop.stopped()

	a.moveAndOrder("Bergen")
	shop = a.start(a.shop, func(cfg *stream.Config) { sealed.Edit(cfg).UpstreamPatience = time.Second })
	a.expectParcel("Oslo")
	await.True(t, "a critical problem", func() bool { return a.reportsCRM(shop, "stalled-upstream") })
	await.True(t, "the reader stores the stall for its next start", func() bool {
		a.produce(a.orders, plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("stranger"), Value: []byte("tea")})
		stalls := must(plantopic.ReadUpstreamStalls(t.Context(), a.client, a.prefix+"app"))(t)
		return len(stalls) == 1 && stalls[0].Positions[0].Topic == a.signups
	})
	a.startCRM()
	await.True(t, "the end of the problem", func() bool { return !a.reportsCRM(shop, "stalled-upstream") })
}

func TestStoppingAppRecordsItsUnreadMarkers(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	a := newTwoApps(t)
	crm := a.startCRM()
	crm.Pause()
	await.True(t, "the pause", func() bool { return crm.Health().Paused })
	producer := must(a.client.NewProducer(t.Context(), client.ProducerConfig{TransactionalID: a.prefix + "web"}))(t)
	defer producer.Close()
	if err := must(producer.Topic(t.Context(), a.signups))(t).Append(0, time.Now().UnixMilli(), nil, []byte("Oslo"), nil); err != nil {
		t.Fatal(err)
	}
	if err := producer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := producer.EndTransaction(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	signups := client.Partition{Topic: a.signups}
	await.True(t, "the marker", func() bool {
		return must(a.client.ListOffsets(t.Context(), []client.Partition{signups}, client.LatestOffset, true))(t)[signups] == 2
	})
	crm.stopped()
	gaps := must(plantopic.ReadLife(t.Context(), a.client, a.prefix+"crm"))(t).Gaps
	if len(gaps) != 1 || gaps[0].Partition != signups || gaps[0].To != 2 {
		t.Errorf("got the gaps %+v, want the two offsets of the aborted sign-up", gaps)
	}
}
