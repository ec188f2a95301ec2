package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
)

// This file simulates the customers in a life cycle test, and checks the final state.

// call sends a request to a random process, and retries until the answer is final. It returns status 0 only if the
// test ends first. If the test uses a balancer, call retries only while no process is ready.
func (l *life) call(line, id, body string) (status int, answer string) {
	for ctx := l.t.Context(); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if l.balancer != nil {
			if status, answer, served := l.balancer.call(line, id, body); served {
				return status, answer
			}
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, time.Duration(1+rand.IntN(5000))*time.Millisecond)
		status, answer = request(attempt, l.anyAddress(), line, id, body)
		cancel()
		switch {
		case isTemporary(status):
			l.retries.Add(1)
		case isFinal(status):
			return status, answer
		default:
			l.t.Errorf("%s: status %d: %s", line, status, answer)
			return status, answer
		}
	}
	return 0, ""
}

// isTemporary reports whether a status is to be expected while processes fail.
func isTemporary(status int) bool {
	return slices.Contains([]int{0, http.StatusAccepted, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, status)
}

// isFinal reports whether a status is one of the shop's regular answers.
func isFinal(status int) bool {
	return status == http.StatusOK || status == http.StatusUnprocessableEntity || status == http.StatusGone
}

// send sends a command, and sometimes a second time. Both answers must have the same events.
func (l *life) send(line, id, body string) {
	_, first := l.call(line, id, body)
	if rand.IntN(3) == 0 {
		status, second := l.call(line, id, body)
		first, _, _ = strings.Cut(first, `"position"`)
		if status != 0 && !strings.HasPrefix(second, first) {
			l.t.Errorf("%s: the answer was %s, and that to a retry is %s", line, first, second)
		}
	}
}

func (l *life) get[S any](path string) (state S) {
	if status, answer := l.call("GET "+path, "", ""); status == http.StatusOK {
		if err := json.Unmarshal([]byte(answer), &state); err != nil {
			l.t.Error(err)
		}
	}
	return state
}

// visit simulates customer n. Customers with nearby numbers compete for the same email addresses and seats.
func (l *life) visit(n int, random *rand.Rand) {
	customer := fmt.Sprint("c-", n)
	address := fmt.Sprintf("%d@example.org", n-random.IntN(3)/2)
	l.send("PUT /customers/"+customer, "register", fmt.Sprintf(`{"email":%q}`, address))
	active := l.get[Customer]("/customers/"+customer).Status == "active"
	for i := 0; i == 0 || (active && i < 3); i++ {
		order := fmt.Sprint("o-", n, "-", i)
		l.send("PUT /orders/"+order, "place", fmt.Sprintf(`{"customer":%q,"seat":"s-%d"}`, customer, 2*n+random.IntN(6)))
		l.note(func() { l.orders = append(l.orders, order) })
		card := []string{"", "declined", "silent", "visa", "visa", "visa", "visa", "visa"}[random.IntN(8)]
		if l.get[Order]("/orders/"+order).Status != "held" || card == "" {
			continue
		}
		l.send("POST /orders/"+order+"/pay", "pay-"+order, fmt.Sprintf(`{"card":%q}`, card))
		if card == "silent" || random.IntN(3) == 0 {
			continue
		}
		status := l.get[Order]("/orders/" + order).Status
		l.ledger.finish(order, int(l.started.Load()))
		if status == "sold" && random.IntN(3) == 0 {
			l.send("POST /orders/"+order+"/cancel", "cancel", "")
		}
	}
	if random.IntN(4) == 0 {
		l.send("DELETE /customers/"+customer, "leave", "")
		address = ""
	}
	l.note(func() { l.addresses[customer] = address })
}

// check waits until every saga has ended, and compares the shop with the ledger and the database.
func (l *life) check() {
	t := l.t
	all := map[string]Order{}
	statuses := map[string]int{}
	rows := []string{}
	slices.Sort(l.orders)
	for _, id := range l.orders {
		var o Order
		l.await("order "+id+" has ended", func() bool {
			status, answer := request(t.Context(), l.anyAddress(), "GET /orders/"+id, "", "")
			return status == http.StatusOK && json.Unmarshal([]byte(answer), &o) == nil && o.Status != "held"
		})
		all[id] = o
		if o.Status == "stuck" {
			t.Errorf("order %s is %+v", id, o)
		}
		statuses[o.Status]++
		rows = append(rows, fmt.Sprint([]string{id, o.Seat, o.Status}))
	}
	l.ledger.check(all)
	for id, o := range all {
		if o.Status != "refused" {
			l.await("seat "+o.Seat+" fits order "+id, func() bool {
				seat := l.get[Seat]("/seats/" + o.Seat)
				return (o.Status == "sold" && seat == Seat{id, "sold"}) || (o.Status != "sold" && seat.Order != id)
			})
		}
	}
	l.await("PostgreSQL has all orders", func() bool {
		return l.database.Query(t, `SELECT id, seat, status FROM orders ORDER BY id COLLATE "C"`) == fmt.Sprint(rows)
	})
	l.checkCustomers()
	t.Logf("%d customers, %d orders %v, %d processes, %d kills, %d retries of requests", len(l.addresses), len(all), statuses, l.started.Load(), l.kills, l.retries.Load())
}

func (l *life) checkCustomers() {
	holders := map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(l.addresses)) {
		address, c := l.addresses[id], l.get[Customer]("/customers/"+id)
		if address == "" {
			await.True(l.t, id+" is erased", func() bool {
				status, _ := l.call("GET /customers/"+id+"/email", "", "")
				return status == http.StatusGone && c.Status == "left"
			})
		} else if got := l.get[string]("/customers/" + id + "/email"); got != address || (c.Status == "active" && holders[address] != "") {
			l.t.Errorf("%s is %s with %q; it has registered %q, which %q has", id, c.Status, got, address, holders[address])
		} else if c.Status == "active" {
			holders[address] = id
		}
	}
	for p, end := range l.ends() {
		start, err := l.client.ListOffset(l.t.Context(), p, client.EarliestOffset)
		l.must(err)
		l.must(l.client.ReadRange(l.t.Context(), p, start, end, false, func(r *plan.Record) error {
			if bytes.Contains(slices.Concat(r.Key, r.Value), []byte("@example.org")) {
				return fmt.Errorf("%v has an address in plain text: %s %s", p, r.Key, r.Value)
			}
			return nil
		}))
	}
}
