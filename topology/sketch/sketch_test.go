package sketch_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sketch"
)

// Sketches of minutes are merged into a total, with crashes in between.
func TestSketchesAgainstBatch(t *testing.T) {
	requests := topology.NewTopic("requests", serde.String, serde.JSON[[]Request]())
	top := topology.New()
	minutes := top.From(requests).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Aggregate("minutes", func(s Stats, batch []Request) Stats {
		for _, r := range batch {
			s = s.Add(r)
		}
		return s
	}, topology.OnWindowClose())
	minutes.Stream().GroupBy("all", func(Stats) string { return "all" }).Reduce("total", Stats.Merged)

	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 0))
		pages := rand.NewZipf(random, 1.1, 1, 1e6)
		d := streamtest.New(t, top, streamtest.ManualCommit(), streamtest.CacheBytes(int(seed%2)<<20))
		in := d.Input(requests)
		var all []Request
		for n := range 20 {
			batch := make([]Request, []int{10, 700}[seed/2%2])
			for i := range batch {
				batch[i] = Request{fmt.Sprint(random.IntN(30_000)), fmt.Sprint(pages.Uint64()), math.Exp(3 * random.NormFloat64())}
			}
			all = append(all, batch...)
			in.Send("host", batch, time.Unix(int64(15*n), 0))
			[]func(){d.Commit, d.Crash, d.Restart}[random.IntN(3)]()
		}
		in.Send("host", []Request{}, time.Unix(3600, 0))
		d.Commit()
		total, _ := d.Store("total", serde.String, serde.JSON[Stats]()).Get("all")
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { compare(t, total, all) })
	}
}

func compare(t *testing.T, got Stats, all []Request) {
	var millis []float64
	users := map[string]bool{}
	missed := map[string]int{}
	for _, r := range all {
		millis = append(millis, r.Millis)
		users[r.User] = true
		missed[r.Page]++
	}
	slices.Sort(millis)
	if n := got.Millis.Count(); n != int64(len(all)) {
		t.Errorf("%d numbers, want %d", n, len(all))
	}
	for _, p := range []float64{0, 0.5, 0.99, 1} {
		if q, want := got.Millis.Quantile(p), percentileDisc(millis, p); math.Abs(q/want-1) > 0.01 {
			t.Errorf("quantile %v is %v, want %v", p, q, want)
		}
	}
	if n := got.Users.Count(); math.Abs(float64(n)/float64(len(users))-1) > 0.03 {
		t.Errorf("%d users, want %d", n, len(users))
	}
	for _, item := range got.Pages.Top(500) {
		missed[item.Value] -= int(item.Count)
	}
	for page, n := range missed {
		if n < 0 || n > len(all)/250 {
			t.Errorf("the count of page %s is too low by %d of %d", page, n, len(all))
		}
	}
}

func TestMergedSharesNothing(t *testing.T) {
	var empty Stats
	if text, err := json.Marshal(Stats{}); err != nil || json.Unmarshal(text, &empty) != nil {
		t.Fatalf("empty sketches are encoded as %s, %v", text, err)
	}
	first := Request{"ann", "/", 10}
	one := Stats{}.Add(first)
	one.Merged(empty).Add(Request{"ben", "/", 20})
	Stats{}.Merged(one).Add(Request{"ben", "/", 20})
	compare(t, one, []Request{first})
	if empty.Millis.Quantile(0.5) != 0 || empty.Users.Count() != 0 || len(empty.Pages.Top(1)) != 0 {
		t.Error("empty sketches have values")
	}
}

func TestInvalidInput(t *testing.T) {
	var q sketch.Quantiles
	if q.Add(math.NaN()) == nil || q.Add(math.Inf(1)) == nil || q.Count() != 0 {
		t.Error("NaN or infinity was added")
	}
	for _, text := range []string{`{"Millis":"!"}`, `{"Millis":"Ag=="}`, `{"Users":"AQk="}`, `{"Pages":"AQk="}`} {
		if json.Unmarshal([]byte(text), new(Stats)) == nil {
			t.Errorf("%s was decoded", text)
		}
	}
}

// percentileDisc returns the first of the sorted numbers whose position is at least the share p of all.
func percentileDisc(sorted []float64, p float64) float64 {
	position := 1
	for float64(position) < p*float64(len(sorted)) {
		position++
	}
	return sorted[position-1]
}

func TestQuantilesOfFewNumbers(t *testing.T) {
	numbers := []float64{-500, -30, -2, 0, 0, 10, 20, 900}
	for from := range numbers {
		var q sketch.Quantiles
		for to := from; to < len(numbers); to++ {
			_ = q.Add(numbers[to])
			for percent := range 101 {
				p := float64(percent) / 100
				if got, want := q.Quantile(p), percentileDisc(numbers[from:to+1], p); math.Abs(got-want) > 0.0101*math.Abs(want) {
					t.Fatalf("quantile %v of %v is %v, want %v", p, numbers[from:to+1], got, want)
				}
			}
		}
	}
}
