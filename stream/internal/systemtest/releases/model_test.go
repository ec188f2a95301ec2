package releases

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// An output holds what a topic should contain once all input is processed.
type output struct {
	// isTable means that only each key's last value counts. Otherwise every record counts, in any order.
	isTable bool
	values  map[string][]any
	// optional lists the keys whose values may be missing.
	optional []string
}

func newStream() output { return output{values: map[string][]any{}} }

func (o output) emit(key string, value any) { o.values[key] = append(o.values[key], value) }

// streamOf returns a stream with one record for each key.
func streamOf[V any](rows map[string]V) output {
	o := newStream()
	for key, value := range rows {
		o.emit(key, value)
	}
	return o
}

func tableOf[V any](rows map[string]V) output {
	o := streamOf(rows)
	o.isTable = true
	return o
}

// expected computes the outputs of each app, without any of Leat's operators.
func expected(in input) map[string]map[string]output {
	latest := latestOf(in.orders)
	paid := latestOf(in.payments)
	cities := latestOf(in.customers)
	onTime := slices.DeleteFunc(slices.Clone(in.clicks), func(r record[Click]) bool { return r.value.Late })
	tumbling := countWindows(in.clicks, 30*time.Second, 30*time.Second)
	foreignKey := func(_ string, o Order) string { return o.Customer }
	sameKey := func(key string, _ Order) string { return key }
	count := func(n int64, _ Order) int64 { return n + 1 }
	placed := valuesOf(in.orders)
	current := slices.Collect(maps.Values(latest))

	return map[string]map[string]output{
		"tables": {
			"counts": tableOf(fold(placed, count)), "in-memory": tableOf(fold(placed, count)),
			"totals": tableOf(fold(placed, add)), "largest": tableOf(fold(placed, larger)), "activity": activity(in),
			"table-inner": tableOf(joinRows(latest, paid, sameKey, false)), "table-left": tableOf(joinRows(latest, paid, sameKey, true)),
			"table-outer": outerRows(latest, paid),
			"owned":       tableOf(fold(current, count)), "owed": tableOf(fold(current, add)),
		},
		"lookups": {
			"located": locate(onTime, in.customers, forever), "located-then": locate(in.clicks, in.customers, forever),
			"titled": each(in.clicks, func(r record[Click]) any { return visit(r.value, latestOf(in.pages)[r.value.Page]) }),
			"calm":   tableOf(cities), "numbered": number(onTime), "trail": trail(onTime),
		},
		"windows": {
			"tumbling": streamOf(tumbling), "updates": tableOf(tumbling),
			"hopping": streamOf(countWindows(in.clicks, 40*time.Second, 20*time.Second)),
			"sliding": slidingCounts(onTime, 15*time.Second), "sessions": sessionTotals(onTime, 13*time.Second),
			"views": streamOf(countWindows(rekey(in.clicks, pageOf), 3*time.Minute, 3*time.Minute)),
		},
		"joins": {"inner": joinStreams(in, false, false), "left": joinStreams(in, true, false), "outer": joinStreams(in, true, true)},
		"foreign": {
			"foreign-inner": tableOf(joinRows(latest, cities, foreignKey, false)),
			"foreign-left":  tableOf(joinRows(latest, cities, foreignKey, true)),
		},
		"flight": {
			"moved":         each(rekey(in.orders, customerOf), func(r record[Order]) any { return r.value }),
			"moved-windows": streamOf(countWindows(rekey(in.orders, customerOf), 3*time.Minute, 3*time.Minute)),
			"moved-owed":    tableOf(fold(current, add)), "moved-foreign": tableOf(joinRows(latest, cities, foreignKey, false)),
		},
		"decider":    {"decided": number(in.clicks), "versions": tableOf(countKeys(in.clicks))},
		"suppressed": {"suppressed": streamOf(tumbling)},
		"expiry": {
			"distinct": distinct(in.orders, 50*time.Second), "recent": tableOf(map[string]string{}),
			"located-recently": locate(onTime, in.customers, 45*time.Second),
		},
		"idle": {"fresh": tableOf(map[string]string{})},
		"calendar": {
			"days": untilMidnight(in.clicks, 1), "weeks": untilMidnight(in.clicks, 7), "months": untilMidnight(in.clicks, 31),
		},
		"calls":   {"scored": each(in.orders, func(r record[Order]) any { return r.value.Cents })},
		"patient": {"awaited": awaited(in.orders, paid)},
		"timers":  {"delayed": each(in.orders, dueStamp), "fired": fired(in.orders)},
		"alarms":  {"held": streamOf(paid), "rung": streamOf(paid)},
		"ranks":   {"rewindowed": streamOf(countWindows(onTime, 3*time.Minute, 3*time.Minute)), "top": topTwo(onTime)},
		"bank": {
			"accounts": {values: map[string][]any{
				"ann": {"1 releases.Deposited{5}", "2 releases.Deposited{12}", "3 releases.Deposited{42}"},
				"bob": {"1 releases.Deposited{11}", "2 releases.Deposited{24}"},
				"cyd": {"1 releases.Deposited{3}", "2 releases.Matured{3}"},
			}},
			"books": {values: map[string][]any{
				"ann": {"1 releases.Booked{1}", "2 releases.Booked{2}", "3 releases.Booked{3}"},
				"bob": {"1 releases.Booked{1}", "2 releases.Booked{2}"},
				"cyd": {"1 releases.Booked{1}"},
			}},
		},
		"meters":     {"meters": rollups()},
		"statistics": orderStatistics(placed),
		"sorted":     {"sorted": number(onTime)},
		"post": {"letters": {values: map[string][]any{
			string(processed): {"1 releases.Posted{hello}", "2 releases.Delivered{got hello}"},
			string(later):     {"1 releases.Posted{hello}", "2 releases.Delivered{got hello}"},
		}}},
	}
}

func nameAt(key string, at time.Duration) string { return windowName(key, origin.Add(at).UnixMilli()) }

func each[V any](records []record[V], f func(record[V]) any) output {
	o := newStream()
	for _, r := range records {
		o.emit(r.key, f(r))
	}
	return o
}

func valuesOf[V any](records []record[V]) (values []V) {
	for _, r := range records {
		values = append(values, r.value)
	}
	return values
}

func rekey[V any](records []record[V], key func(V) string) []record[V] {
	records = slices.Clone(records)
	for i, r := range records {
		records[i].key = key(r.value)
	}
	return records
}

func latestOf[V any](records []record[V]) map[string]V {
	rows := map[string]V{}
	for _, r := range records {
		rows[r.key] = r.value
		if r.deleted {
			delete(rows, r.key)
		}
	}
	return rows
}

// between returns a key's records from one time to another, inclusive.
func between[V any](records []record[V], key string, from, to time.Duration) []record[V] {
	return slices.DeleteFunc(slices.Clone(records), func(r record[V]) bool { return r.key != key || r.at < from || r.at > to })
}

// fold aggregates orders by customer.
func fold[A any](placed []Order, f func(A, Order) A) map[string]A {
	rows := map[string]A{}
	for _, o := range placed {
		rows[o.Customer] = f(rows[o.Customer], o)
	}
	return rows
}

func countKeys[V any](records []record[V]) map[string]int64 {
	counts := map[string]int64{}
	for _, r := range records {
		counts[r.key]++
	}
	return counts
}

func activity(in input) output {
	rows := fold(valuesOf(in.orders), add)
	for _, r := range in.clicks {
		rows[r.key] = addClick(rows[r.key], r.value)
	}
	return tableOf(rows)
}

func orderStatistics(placed []Order) map[string]output {
	sum, least := map[string]int64{}, map[string]int64{}
	mean := map[string]float64{}
	first, last := map[string]Order{}, map[string]Order{}
	for customer, all := range fold(placed, func(all []Order, o Order) []Order { return append(all, o) }) {
		sum[customer] = fold(all, add)[customer].Cents
		mean[customer] = float64(sum[customer]) / float64(len(all))
		least[customer] = all[0].Cents // the amounts grow with time
		first[customer] = all[0]
		last[customer] = all[len(all)-1]
	}
	return map[string]output{"sum": tableOf(sum), "min": tableOf(least), "mean": tableOf(mean), "first": tableOf(first), "last": tableOf(last)}
}

func joinRows(left map[string]Order, right map[string]string, keyOf func(string, Order) string, keepsLeft bool) map[string]string {
	rows := map[string]string{}
	for key, o := range left {
		if with, found := right[keyOf(key, o)]; found || keepsLeft {
			rows[key] = pair(o, with)
		}
	}
	return rows
}

func outerRows(left map[string]Order, right map[string]string) output {
	rows := map[string]string{}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(left)), maps.Keys(right)) {
		rows[key] = pair(left[key], right[key])
	}
	return tableOf(rows)
}

func joinStreams(in input, keepsOrders, keepsPayments bool) output {
	const within = 20 * time.Second
	o := newStream()
	for _, order := range in.orders {
		matches := between(in.payments, order.key, order.at-within, order.at+within)
		for _, payment := range matches {
			o.emit(order.key, pair(order.value, payment.value))
		}
		if keepsOrders && len(matches) == 0 {
			o.emit(order.key, pair(order.value, ""))
		}
	}
	for _, payment := range in.payments {
		if keepsPayments && len(between(in.orders, payment.key, payment.at-within, payment.at+within)) == 0 {
			o.emit(payment.key, pair(Order{}, payment.value))
		}
	}
	return o
}

// locate joins each click with the customer's city at that time, unless that row is older than ttl.
func locate(visits []record[Click], moves []record[string], ttl time.Duration) output {
	return each(visits, func(r record[Click]) any {
		return visit(r.value, latestOf(between(moves, r.key, r.at-ttl, r.at))[r.key])
	})
}

func number(visits []record[Click]) output {
	counts := map[string]int{}
	return each(visits, func(r record[Click]) any {
		counts[r.key]++
		return counts[r.key]
	})
}

func trail(visits []record[Click]) output {
	return each(visits, func(r record[Click]) any {
		return visit(r.value, latestOf(between(visits, r.key, 0, r.at-21*time.Second))[r.key].Page)
	})
}

// countWindows counts each key's records in hopping windows. An unread record is late for the windows that ended in the first minute.
func countWindows[V any](records []record[V], size, advance time.Duration) map[string]int64 {
	counts := map[string]int64{}
	for _, r := range records {
		for start := r.at.Truncate(advance); start+size > r.at; start -= advance {
			if r.stage == processed || start+size > time.Minute {
				counts[nameAt(r.key, start)]++
			}
		}
	}
	return counts
}

// untilMidnight counts the clicks in the calendar window that ends three minutes after the origin.
func untilMidnight(visits []record[Click], days time.Duration) output {
	const midnight = 3 * time.Minute
	counts := map[string]int64{}
	for _, r := range visits {
		if r.at < midnight {
			counts[nameAt(r.key, midnight-days*24*time.Hour)]++
		}
	}
	return streamOf(counts)
}

func slidingCounts(visits []record[Click], difference time.Duration) output {
	counts := map[string]int{}
	for _, r := range visits {
		for _, start := range []time.Duration{r.at - difference, r.at + time.Millisecond} {
			if n := len(between(visits, r.key, start, start+difference)); n > 0 {
				counts[nameAt(r.key, start)] = n
			}
		}
	}
	return streamOf(counts)
}

func sessionTotals(visits []record[Click], gap time.Duration) output {
	totals, session := map[string]Total{}, map[string]string{}
	for _, r := range visits {
		if len(between(visits, r.key, r.at-gap, r.at)) == 1 {
			session[r.key] = nameAt(r.key, r.at)
		}
		totals[session[r.key]] = addClick(totals[session[r.key]], r.value)
	}
	return streamOf(totals)
}

func topTwo(visits []record[Click]) output {
	const size = 30 * time.Second
	type rank struct {
		name  string
		count int
	}
	o := newStream()
	for start := time.Duration(0); start < inputEnd; start += size {
		var ranking []rank
		for name := range countKeys(visits) {
			ranking = append(ranking, rank{name, len(between(visits, name, start, start+size))})
		}
		slices.SortFunc(ranking, func(a, b rank) int { return cmp.Or(b.count-a.count, cmp.Compare(a.name, b.name)) })
		o.emit(nameAt("top", start), fmt.Sprint(ranking[:2]))
	}
	return o
}

func distinct(placed []record[Order], within time.Duration) output {
	o := newStream()
	passed := map[string]time.Duration{}
	for _, r := range placed {
		if at, seen := passed[r.key]; !seen || r.at-at >= within {
			passed[r.key] = r.at
			o.emit(r.key, r.value)
		}
	}
	return o
}

func awaited(placed []record[Order], paid map[string]string) output {
	o := newStream()
	for _, r := range placed {
		if reference, found := paid[r.key]; found {
			o.emit(r.key, pair(r.value, reference))
		}
	}
	return o
}

const timerWait = 25 * time.Second

func dueStamp(r record[Order]) any { return nameAt(fmt.Sprint(r.value.Cents), r.at+timerWait) }

// fired returns the timers that no later order has replaced.
func fired(placed []record[Order]) output {
	isReplaced := func(r record[Order]) bool { return len(between(placed, r.key, r.at, r.at+timerWait)) > 1 }
	return each(slices.DeleteFunc(slices.Clone(placed), isReplaced), dueStamp)
}

// rollups returns the results for the samples of feedMeters, which start at ten seconds. Since 0.1, a rollup emits only
// totals for a window that began before its first sample.
func rollups() output {
	o := newStream()
	emit := func(name string, end, value int, isOptional bool) {
		key := nameAt(name+`{job="api"}`, time.Duration(end)*time.Second)
		o.emit(key, value)
		if isOptional {
			o.optional = append(o.optional, key)
		}
	}
	for _, end := range []int{60, 120, 180} {
		isFirst := end == 60
		emit("job:requests_total:total1m", end, 2*(end-10), false)
		emit("job:requests_total:increase1m", end, 2*min(60, end-10), isFirst)
		emit("job2:queue_length:max1m", end, 1000-(end-50), isFirst)
		emit("job2:queue_length:avg1m", end, 1000-(end-25), isFirst)
	}
	emit("job:requests_total:total3m", 180, 2*170, false)
	emit("job:requests_total:increase3m", 180, 2*170, true)
	return o
}
