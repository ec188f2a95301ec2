package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/testenv/await"
)

// This file has the load and the invariants of TestRestoreAfterAllDisksAreLost.

const (
	// batchSize is the number of records in each of kcat's transactions.
	batchSize = 50
	// loadGap limits the CPU time that the load takes.
	loadGap = 100 * time.Millisecond
)

// load keeps the shop, the database and kcat busy, and remembers what they have acknowledged.
type load struct {
	*disaster
	// calls counts the requests to the payment service, and numbers provides unique names.
	calls, numbers atomic.Int64

	// life.mu protects the remaining fields. charges has the idempotency keys of each order's charges.
	done    acknowledged
	charges map[string]map[string]bool
}

// acknowledged lists the orders that were sold, and the transactions that were committed.
type acknowledged struct{ sold, batches []string }

func (d *disaster) newLoad() *load {
	l := &load{disaster: d, charges: map[string]map[string]bool{}}
	payments := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		l.calls.Add(1)
		var charge Charge
		if json.NewDecoder(r.Body).Decode(&charge) != nil || !strings.HasSuffix(r.URL.Path, "/charges") {
			return
		}
		l.note(func() {
			if l.charges[charge.Order] == nil {
				l.charges[charge.Order] = map[string]bool{}
			}
			l.charges[charge.Order][r.Header.Get("Idempotency-Key")] = true
		})
	}))
	d.t.Cleanup(payments.Close)
	d.ledger = &ledger{url: payments.URL}
	return l
}

// repeat calls each step in a loop of its own, until stop is called.
func (l *load) repeat(steps ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	for _, step := range steps {
		running.Go(func() {
			for pause.For(ctx, loadGap) {
				step(ctx)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// keepChangingStock inserts, updates and deletes rows until stop is called.
func (l *load) keepChangingStock() (stop func()) {
	conn, err := pgx.Connect(l.t.Context(), l.database.URL)
	l.must(err)
	l.t.Cleanup(func() { _ = conn.Close(context.Background()) }) // the server is about to be removed
	n := 0
	return l.repeat(func(ctx context.Context) {
		n++
		change := fmt.Sprintf(`INSERT INTO stock VALUES (%d, 0); UPDATE stock SET amount = amount + 1 WHERE id = %d; DELETE FROM stock WHERE id = %d`,
			n, n-7, n/3)
		if _, err := conn.Exec(context.WithoutCancel(ctx), change); err != nil {
			l.t.Error(err)
		}
	})
}

// startClients runs three customers and two transactional producers. stop interrupts them.
func (l *load) startClients() (stop func()) {
	return l.repeat(l.buy, l.buy, l.buy, l.transfer("a"), l.transfer("b"))
}

// buy registers a customer, who orders a seat and pays for it. Some customers want the same seat.
func (l *load) buy(ctx context.Context) {
	n := l.numbers.Add(1)
	customer, order := fmt.Sprint("c-", n), fmt.Sprint("o-", n)
	send := func(line, body string) string {
		for ctx.Err() == nil {
			if status, answer := request(ctx, l.anyAddress(), line, strings.ReplaceAll(line, " ", ""), body); isFinal(status) {
				return answer
			}
			pause.For(ctx, loadGap)
		}
		return ""
	}
	send("PUT /customers/"+customer, fmt.Sprintf(`{"email":"%d@example.org"}`, n))
	send("GET /customers/"+customer, "")
	l.note(func() { l.orders = append(l.orders, order) })
	send("PUT /orders/"+order, fmt.Sprintf(`{"customer":%q,"seat":"s-%d"}`, customer, n*3/4))
	if !strings.Contains(send("GET /orders/"+order, ""), `"held"`) {
		return
	}
	send("POST /orders/"+order+"/pay", `{"card":"visa"}`)
	if strings.Contains(send("GET /orders/"+order, ""), `"sold"`) {
		l.note(func() { l.done.sold = append(l.done.sold, order) })
	}
}

// transfer returns a step that commits one transaction to all partitions.
func (l *load) transfer(transactionalID string) func(context.Context) {
	return func(ctx context.Context) {
		name := fmt.Sprint(transactionalID, "-", l.numbers.Add(1))
		var records strings.Builder
		for i := range batchSize {
			fmt.Fprintf(&records, "%d:%s\n", i, name)
		}
		kcat := exec.CommandContext(ctx, "kcat", "-b", l.cluster, "-t", transfers.Name, "-P", "-K:", "-X", "transactional.id="+transactionalID,
			"-X", "transaction.timeout.ms=5000")
		kcat.Stdin = strings.NewReader(records.String())
		if kcat.Run() == nil {
			l.note(func() { l.done.batches = append(l.done.batches, name) })
		}
	}
}

func (l *load) acknowledged() (done acknowledged) {
	l.note(func() { done = l.done })
	return done
}

// awaitProgress waits until all of the load has made some progress, all the way to the database.
func (l *load) awaitProgress() {
	l.t.Helper()
	before := l.acknowledged()
	var now acknowledged
	l.await("the clients make progress", func() bool {
		now = l.acknowledged()
		return len(now.sold) > len(before.sold)+1 && len(now.batches) > len(before.batches)
	})
	newestItem := strings.Trim(l.database.Query(l.t, `SELECT coalesce(max(id), 0) FROM stock`), "[]")
	l.awaitRows("the apps write their results", fmt.Sprintf(`SELECT EXISTS (SELECT FROM batches WHERE name = '%s'),
		EXISTS (SELECT FROM stock_copy WHERE id >= %s)`, now.batches[len(now.batches)-1], newestItem), "[[t t]]")
	l.say("the load has made progress")
}

// checkOrders waits until every saga has ended, and compares the orders with the seats, the charges and the database.
func (l *load) checkOrders(safe acknowledged) {
	t := l.t
	all := map[string]Order{}
	rows := []string{}
	for _, id := range slices.Sorted(slices.Values(l.orders)) {
		var o Order
		l.await("order "+id+" has ended", func() bool {
			status, answer := request(t.Context(), l.anyAddress(), "GET /orders/"+id, "", "")
			isAtRest := status == http.StatusOK && json.Unmarshal([]byte(answer), &o) == nil && o.Status != "held"
			return isAtRest || status == http.StatusNotFound
		})
		if o.Status != "" {
			all[id] = o
			rows = append(rows, fmt.Sprint([]string{id, o.Seat, o.Status}))
		}
	}
	for _, id := range safe.sold {
		if all[id].Status != "sold" {
			t.Errorf("order %s was sold before the backup, and is now %+v", id, all[id])
		}
		if email := l.get[string]("/customers/" + all[id].Customer + "/email"); !strings.HasSuffix(email, "@example.org") {
			t.Errorf("the customer of order %s has the address %q", id, email)
		}
	}
	for id, o := range all {
		var charges int
		l.note(func() { charges = len(l.charges[id]) })
		isUnpaid := o.Status == "sold" && charges == 0
		if charges > 1 || isUnpaid || o.Status == "stuck" {
			t.Errorf("order %s has %d charges with different keys, and is %+v", id, charges, o)
		}
		if o.Status != "refused" {
			l.await("seat "+o.Seat+" fits order "+id, func() bool {
				seat := l.get[Seat]("/seats/" + o.Seat)
				return (o.Status == "sold" && seat == Seat{id, "sold"}) || (o.Status != "sold" && seat.Order != id)
			})
		}
	}
	l.awaitRows("PostgreSQL has exactly the shop's orders", `SELECT id, seat, status FROM orders ORDER BY id COLLATE "C"`, fmt.Sprint(rows))
	l.say("the shop has %d of %d orders", len(all), len(l.orders))
}

// checkTransfers checks that every transaction is complete or absent, and that the job has counted each record once.
func (l *load) checkTransfers(safe acknowledged) {
	ctx, cancel := context.WithTimeout(l.t.Context(), await.Timeout)
	defer cancel()
	for _, id := range []string{"a", "b"} { // this ends the interrupted transactions
		l.transfer(id)(ctx)
	}
	done := l.acknowledged()
	last := done.batches[len(done.batches)-2:]
	var counts map[string]int
	l.await("the last transactions are readable", func() bool { // an older transaction that hangs would hide them
		values, err := exec.CommandContext(ctx, "kcat", "-b", l.cluster, "-t", transfers.Name, "-C", "-e", "-q").Output()
		l.must(err)
		counts = map[string]int{}
		for _, name := range strings.Fields(string(values)) {
			counts[name]++
		}
		return counts[last[0]] >= batchSize && counts[last[1]] >= batchSize
	})
	rows := []string{}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if counts[name] != batchSize {
			l.t.Errorf("transaction %s has %d of %d records", name, counts[name], batchSize)
		}
		rows = append(rows, fmt.Sprintf("[%s %d]", name, batchSize))
	}
	for _, name := range safe.batches {
		if counts[name] == 0 {
			l.t.Errorf("transaction %s was committed before the backup, and is gone", name)
		}
	}
	l.awaitRows("PostgreSQL has exactly the topic's counts", `SELECT name, records FROM batches ORDER BY name COLLATE "C"`, fmt.Sprint(rows))
	l.say("the topic has %d transactions, and %d were acknowledged", len(counts), len(done.batches))
}
