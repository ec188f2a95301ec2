package releases

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A record is an input record. Its time is an offset from the origin.
type record[V any] struct {
	key     string
	value   V
	deleted bool
	at      time.Duration
	stage   Stage
}

// input holds each topic's records in the order in which they are written. Except for the late clicks, that is the order of
// their times, and no two records have the same time.
type input struct {
	orders                     []record[Order]
	clicks                     []record[Click]
	payments, customers, pages []record[string]
}

const (
	// The release has processed the input before firstUnread.
	firstUnread = 100 * time.Second
	firstLater  = 130 * time.Second
	inputEnd    = 260 * time.Second
	// clockTime closes all windows that contain input, except for the last day, week and month.
	clockTime = 1000 * time.Second
)

// pick returns a number below n that looks random, and is the same with every version of Go.
func pick(what string, second, n int) int {
	return int(crc32.ChecksumIEEE(fmt.Append(nil, second, what, second))>>8) % n
}

func stageAt(at time.Duration) Stage {
	switch {
	case at < firstUnread:
		return processed
	case at < firstLater:
		return unread
	}
	return later
}

func newRecord[V any](key string, value V, second, millisecond int) record[V] {
	at := time.Duration(second)*time.Second + time.Duration(millisecond)*time.Millisecond
	return record[V]{key: key, value: value, at: at, stage: stageAt(at)}
}

var names = []string{"ann", "bob", "cyd", "dan", "eve", "fay"}

func newInput() input {
	var in input
	for page := range 3 {
		in.pages = append(in.pages, newRecord(fmt.Sprint("page", page), fmt.Sprint("title", page), 0, page))
	}
	for second := range int(inputEnd.Seconds()) {
		in.addOrder(second)
		in.addPayment(second)
		in.addCustomer(second)
		in.addClicks(second)
	}
	return in
}

// addOrder places an order every three seconds. One in three replaces an earlier order, often with another customer.
func (in *input) addOrder(second int) {
	if second%3 != 0 {
		return
	}
	id := second / 3
	if pick("replace", second, 3) == 0 {
		id = max(0, id-1-pick("order", second, 20))
	}
	r := newRecord(fmt.Sprint("o", id), Order{Customer: names[pick("customer", second, 6)], Cents: int64(second + 1)}, second, 100)
	r.value.Stage = r.stage
	in.orders = append(in.orders, r)
}

// addPayment pays some orders, at most once each, and up to 12 seconds early or 24 seconds late.
func (in *input) addPayment(second int) {
	key := fmt.Sprint("o", second/3+4-pick("payment", second, 13))
	isPaid := slices.ContainsFunc(in.payments, func(r record[string]) bool { return r.key == key })
	if second%3 == 1 && !isPaid {
		in.payments = append(in.payments, newRecord(key, fmt.Sprint("ref", second), second, 300))
	}
}

// addCustomer moves or deletes a customer every seven seconds. Eve last moves just before the upgrade, and Fay never does.
func (in *input) addCustomer(second int) {
	r := newRecord(names[pick("mover", second, 4)], fmt.Sprint("city", second), second, 500)
	switch {
	case second < len(names):
		r.key = names[second]
	case second == 93:
		r.key = "eve"
	case second%7 != 2:
		return
	}
	r.deleted = slices.Contains([]int{86, 149, 254}, second)
	in.customers = append(in.customers, r)
}

// addClicks adds a click every two seconds. Gus clicks only once, just before the upgrade. The first unread clicks are late.
func (in *input) addClicks(second int) {
	click := Click{Page: fmt.Sprint("page", pick("page", second, 3))}
	if second%2 == 0 {
		in.clicks = append(in.clicks, newRecord(names[pick("visitor", second, 6)], click, second, 700))
	}
	if second != int(firstUnread.Seconds())-1 {
		return
	}
	in.clicks = append(in.clicks, newRecord("gus", click, second, 700))
	for i, name := range names {
		late := newRecord(name, Click{Page: click.Page, Late: true}, 5, 900+i)
		late.stage = unread
		in.clicks = append(in.clicks, late)
	}
}

const clockSteps = 2

var clockKeys = []string{"~a", "~b", "~c", "~d", "~e", "~f"}

// withClock appends the records that advance time in every partition. A large step counts only once a second record confirms it.
func (in input) withClock() input {
	for step := range clockSteps {
		second := int(clockTime.Seconds()) + step
		for _, key := range clockKeys {
			in.orders = append(in.orders, newRecord(key, Order{Customer: key}, second, 0))
			in.clicks = append(in.clicks, newRecord(key, Click{Page: key}, second, 0))
			in.payments = append(in.payments, newRecord(key, "", second, 0))
			in.customers = append(in.customers, newRecord(key, "", second, 0))
		}
	}
	return in
}

// isClock reports whether an output key comes from the records of withClock.
func isClock(key string) bool { return strings.HasPrefix(key, "~") }

// encode returns the records of one stage.
func (in input) encode(stage Stage) ([]*kgo.Record, error) {
	text := func(s string) ([]byte, error) { return []byte(s), nil }
	e := encoder{stage: stage}
	e.add(orders.Name, in.orders, func(o Order) ([]byte, error) { return json.Marshal(o) })
	e.add(clicks.Name, in.clicks, func(c Click) ([]byte, error) { return json.Marshal(c) })
	e.add(payments.Name, in.payments, text)
	e.add(customers.Name, in.customers, text)
	e.add(pages.Name, in.pages, text)
	return e.records, e.err
}

type encoder struct {
	stage   Stage
	records []*kgo.Record
	err     error
}

func (e *encoder) add[V any](topic string, records []record[V], encode func(V) ([]byte, error)) {
	for _, r := range records {
		if r.stage != e.stage || e.err != nil {
			continue
		}
		encoded := &kgo.Record{Topic: topic, Key: []byte(r.key), Timestamp: origin.Add(r.at)}
		if !r.deleted {
			encoded.Value, e.err = encode(r.value)
		}
		e.records = append(e.records, encoded)
	}
}
