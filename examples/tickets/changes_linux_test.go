package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// TestChanges takes three processes through the usual changes of a service, each in one rolling deploy, and then through a
// rescale. Customers use the shop all the time, and none of their requests may fail.
func TestChanges(t *testing.T) {
	slow.Test(t)
	runChanges(t, startLeat(t))
}

func TestChangesOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "auto.create.topics.enable=false")
	runChanges(t, address)
}

// changingShop runs successive releases of the shop behind a load balancer.
type changingShop struct {
	*life
	release release
	// receiptsSince is when the deploy of the saga for receipts was complete.
	receiptsSince time.Time
}

func runChanges(t *testing.T, cluster string) {
	l := &life{t: t, dir: t.TempDir(), addresses: map[string]string{}, database: pgtest.New(t), ledger: newLedger(t, 0), balancer: &balancer{t: t}}
	l.ledger.attempted = map[string]bool{}
	l.connect(cluster)
	s := &changingShop{life: l, release: release{Partitions: 2}}
	for range 3 {
		s.startReady("")
	}
	s.holdAndFreeSeat()
	stopCustomers := l.startCustomers(0)
	stopReader := s.startReader()

	s.release.CountsHolds = true
	s.deploy("add a state field")
	s.release.FixesFold = true
	s.deploy("fix a fold")
	s.release.FixesFold = false
	s.deploy("roll the fix back")
	s.release.Invoices = true
	s.deploy("add an event type")
	s.release.Settles = true
	s.deploy("upgrade an event type")
	s.release.Receipts = true
	s.deploy("add a saga")
	s.receiptsSince = time.Now()
	s.awaitReceipt()
	s.rescale(8)
	s.awaitReceipt()
	s.release.FixesFold = true
	s.deploy("fix the fold again, which rebuilds a table across the split")

	stopCustomers()
	stopReader()
	l.check()
	s.checkSeats(s.events("seats"))
	s.checkPayments()
	b := l.balancer
	t.Logf("%d requests; %d waits continued at another process", b.requests.Load(), b.cutShort.Load())
}

// deploy replaces one process after the other. It waits for orders at each step, so a process that merely delayed its
// requests until the cutover would fail the test.
func (s *changingShop) deploy(change string) {
	s.t.Log(time.Now().Format(time.TimeOnly), change)
	for _, old := range slices.Clone(s.processes) {
		s.readOwnWrite(s.startReady(""))
		s.awaitOrders()
		s.retire(old)
	}
	s.awaitRunning()
	s.checkSeats(map[string][]storedEvent{freedSeat: s.events("seats")[freedSeat]})
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// rescale stops all processes while sagas are under way, and starts them with more partitions.
func (s *changingShop) rescale(partitions int32) {
	s.t.Log(time.Now().Format(time.TimeOnly), "rescale")
	stopped := slices.Clone(s.processes)
	for _, p := range stopped {
		s.retire(p)
	}
	s.release.Partitions = partitions
	s.startReady(stopped[0].dir, "--rescale", fmt.Sprint(partitions))
	for _, p := range stopped[1:] {
		s.startReady(p.dir)
	}
	last := client.Partition{Topic: "orders-events", Partition: partitions - 1}
	s.await("the last partition has events", func() bool { return s.ends()[last] > 0 })
}

func (s *changingShop) startReady(dir string, arguments ...string) *process {
	s.releaseJSON = s.release.encode()
	p := s.launch(fmt.Sprint(s.started.Add(1)), dir, arguments)
	s.note(func() { s.processes = append(s.processes, p) })
	s.await("process "+p.Name+" is ready", func() bool {
		status, _ := request(s.t.Context(), p.address, "GET /readyz", "", "")
		return status == http.StatusOK
	})
	s.balancer.add(p.address)
	return p
}

func (s *changingShop) awaitRunning() {
	for _, p := range s.processes {
		s.await("process "+p.Name+" runs its tasks", func() bool {
			_, health := request(s.t.Context(), p.address, "GET /health", "", "")
			return strings.Contains(health, `"state":"running"`)
		})
	}
}

// retire stops a process that has an open event stream, which must end cleanly.
func (s *changingShop) retire(p *process) {
	events, err := http.Get("http://" + p.address + "/orders/first/events")
	s.must(err)
	defer events.Body.Close()
	s.balancer.remove(p.address)
	s.terminate(p)
	if text, err := io.ReadAll(events.Body); err != nil || events.StatusCode != http.StatusOK || strings.Contains(string(text), "failure") {
		s.t.Errorf("the event stream of process %s has ended with %q (%v)", p.Name, text, err)
	}
}

// freedSeat is a seat that has been held and then freed, so its state depends on release.FixesFold.
const freedSeat = "freed"

func (s *changingShop) holdAndFreeSeat() {
	s.send("PUT /customers/first", "register", `{"email":"first@example.org"}`)
	s.get[Customer]("/customers/first")
	s.send("PUT /orders/first", "place", fmt.Sprintf(`{"customer":"first","seat":%q}`, freedSeat))
	s.orders = append(s.orders, "first")
	s.await("the hold has expired", func() bool { return s.get[Order]("/orders/first").Status == "expired" })
}

// readOwnWrite places an order at a process that is waiting for its cutover, and looks it up in that process's tables.
func (s *changingShop) readOwnWrite(p *process) {
	only := &balancer{t: s.t, ready: []string{p.address}}
	order := "at-" + p.Name
	_, answer, _ := only.call("PUT /orders/"+order, "place", `{"customer":"nobody","seat":"none"}`)
	s.note(func() { s.orders = append(s.orders, order) })
	var reply struct{ Position string }
	s.must(json.Unmarshal([]byte(answer), &reply))
	for path, want := range map[string]string{"orders/" + order: "nobody", "seats/" + freedSeat: "free", "revenue/all": "0"} {
		if _, row, _ := only.call("GET /tables/"+path+"?after="+reply.Position, "", ""); !strings.Contains(row, want) {
			s.t.Errorf("process %s has %q for %s", p.Name, row, path)
		}
	}
}

// startReader keeps querying the tables.
func (s *changingShop) startReader() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() {
		for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-pace {
			s.get[int64]("/tables/revenue/all")
			s.get[Seat](fmt.Sprint("/tables/seats/s-", rand.IntN(50)))
			s.get[Order](fmt.Sprintf("/tables/orders/o-%d-0", rand.IntN(50)))
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// awaitReceipt waits until one more order has been paid and has got its receipt.
func (s *changingShop) awaitReceipt() {
	before := len(s.events("receipts"))
	s.await("the saga issues a receipt", func() bool { return len(s.events("receipts")) > before })
}

// storedEvent is an event as it is in its topic, without upgrades.
type storedEvent struct {
	Version int
	Type    string
	Time    time.Time
	Data    struct{ Order string }
}

// events returns the committed events of each key of an entity, by version.
func (s *changingShop) events(entity string) map[string][]storedEvent {
	byKey := map[string][]storedEvent{}
	for p, end := range s.ends() {
		if p.Topic != entity+"-events" {
			continue
		}
		s.must(s.client.ReadRange(s.t.Context(), p, 0, end, true, func(r *plan.Record) error {
			var e storedEvent
			err := json.Unmarshal(r.Value, &e)
			byKey[string(r.Key)] = append(byKey[string(r.Key)], e)
			return err
		}))
	}
	for key, events := range byKey {
		slices.SortFunc(events, func(a, b storedEvent) int { return a.Version - b.Version })
		for i, e := range events {
			if e.Version != i+1 {
				s.t.Fatalf("the versions of %s %s have a gap or a duplicate: %v", entity, key, events)
			}
		}
	}
	return byKey
}

// checkSeats compares the entity and its table with what the deployed release should make of the events.
func (s *changingShop) checkSeats(seats map[string][]storedEvent) {
	for key, events := range seats {
		var want CountedSeat
		for _, e := range events {
			switch e.Type {
			case "Held":
				want = CountedSeat{Seat{e.Data.Order, "held"}, want.Holds + 1}
			case "Sold":
				want.Status = "sold"
			default:
				want.Seat = Seat{Status: "free"}
				if !s.release.FixesFold {
					want.Holds = 0
				}
			}
		}
		if got := s.get[CountedSeat]("/seats/" + key); got != want {
			s.t.Errorf("seat %s is %+v, want %+v", key, got, want)
		}
		s.await(fmt.Sprintf("the table has %+v for seat %s", want, key), func() bool { return s.get[CountedSeat]("/tables/seats/"+key) == want })
	}
}

// checkPayments compares the revenue and the receipts with the events of the orders.
func (s *changingShop) checkPayments() {
	var revenue int64
	var needReceipt []string
	for order, events := range s.events("orders") {
		for _, e := range events {
			if e.Type == "Paid" || e.Type == "Settled" {
				revenue += price
			}
			if e.Type == "Settled" && e.Time.After(s.receiptsSince) {
				needReceipt = append(needReceipt, order)
			}
		}
	}
	s.await(fmt.Sprint("the revenue is ", revenue), func() bool { return s.get[int64]("/tables/revenue/all") == revenue })
	s.await("each new payment has one receipt", func() bool {
		receipts := s.events("receipts")
		return !slices.ContainsFunc(needReceipt, func(order string) bool { return len(receipts[order]) != 1 })
	})
}
