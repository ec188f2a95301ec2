package main

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
)

// ledger is a payment service that fails and hangs. It keeps its own record of what it has done, from which the invariants are checked.
type ledger struct {
	t       *testing.T
	url     string
	handler http.Handler

	mu       sync.Mutex
	random   *rand.Rand
	payments map[string]*payment // by the idempotency key of the charge
	// finished maps each order whose charge is known to be complete to the number of the newest process at that time. A
	// process that starts later must not repeat the charge.
	finished map[string]int
	faults   int
	// attempted, if set, holds the idempotency keys seen so far. Faults are then injected only on a request's first
	// attempt, so that bad luck can't make a saga outlast a caller's deadline.
	attempted map[string]bool
}

type payment struct {
	Charge
	charged bool
	// refund is the idempotency key of the refund, or "".
	refund string
}

func newLedger(t *testing.T, seed uint64) *ledger {
	l := &ledger{t: t, random: rand.New(rand.NewPCG(seed, 1)), payments: map[string]*payment{}, finished: map[string]int{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{process}/{kind}", l.serve)
	l.handler = mux
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	l.url = server.URL
	return l
}

// noFault is the number of fault kinds. A request that draws this number or a higher one is served normally.
const noFault = 4

func (l *ledger) serve(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Charge
		Refund
	}
	if text, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(text, &body) != nil {
		panic(http.ErrAbortHandler) // the process was killed
	}
	l.mu.Lock()
	fault := l.random.IntN(12)
	if id := r.Header.Get("Idempotency-Key"); l.attempted[id] {
		fault = noFault
	} else if l.attempted != nil {
		l.attempted[id] = true
	}
	if fault < noFault || body.Card == "silent" {
		l.faults++
	}
	l.mu.Unlock()
	switch fault {
	case 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case 1: // process the request only after the shop has timed out
		<-r.Context().Done()
	}
	status := l.book(r, body.Charge, body.Refund)
	switch {
	case fault == 2 || body.Card == "silent":
		<-r.Context().Done()
	case fault == 3:
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

func (l *ledger) book(r *http.Request, charge Charge, refund Refund) (status int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := r.Header.Get("Idempotency-Key")
	process, err := strconv.Atoi(r.PathValue("process"))
	if err != nil {
		l.t.Errorf("the command %s has called the payment service", r.PathValue("process"))
	}
	if r.PathValue("kind") == "refunds" {
		p := l.payment(refund.Payment)
		if p.refund != "" && p.refund != id {
			l.t.Errorf("order %s is refunded twice", p.Order)
		}
		p.refund = id
		return http.StatusOK
	}
	if last, ok := l.finished[charge.Order]; ok && process > last {
		l.t.Errorf("process %d has repeated the charge of order %s, whose result was known before it started", process, charge.Order)
	}
	if got := r.Header.Get("X-Correlation-Id"); got != "pay-"+charge.Order {
		l.t.Errorf("the charge of order %s has the correlation %q", charge.Order, got)
	}
	p := l.payment(id)
	p.Charge = charge
	if charge.Card == "declined" || (p.refund != "" && !p.charged) {
		return http.StatusPaymentRequired
	}
	p.charged = true
	return http.StatusOK
}

func (l *ledger) payment(id string) *payment {
	if l.payments[id] == nil {
		l.payments[id] = &payment{}
	}
	return l.payments[id]
}

func (l *ledger) finish(order string, lastProcess int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finished[order] = lastProcess
}

// check compares the money that the service has kept with the orders, which have all ended.
func (l *ledger) check(orders map[string]Order) {
	l.mu.Lock()
	defer l.mu.Unlock()
	charges := map[string]int{}
	kept := map[string]bool{}
	buyers := map[string]string{}
	for _, p := range l.payments {
		if p.Order != "" {
			charges[p.Order]++
		}
		if !p.charged || p.refund != "" {
			continue
		}
		if other := buyers[p.Seat]; other != "" {
			l.t.Errorf("the orders %s and %s have both paid for seat %s", other, p.Order, p.Seat)
		}
		kept[p.Order] = true
		buyers[p.Seat] = p.Order
	}
	for id, n := range charges {
		if _, known := orders[id]; n > 1 || !known {
			l.t.Errorf("order %s has %d charges with different keys, and is %+v", id, n, orders[id])
		}
	}
	for id, o := range orders {
		if kept[id] != (o.Status == "sold") {
			l.t.Errorf("order %s is %s, and whether the service has kept its money is %v", id, o.Status, kept[id])
		}
	}
	l.t.Logf("the payment service has had %d payments, and has failed or hung %d times", len(l.payments), l.faults)
}
