package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

func TestWhatPassesThrough(t *testing.T) {
	passed := &topic{}
	r, _ := newReceiver(t, Config{ReplicaLabel: "replica", MaxSeries: 3, Pass: PassThrough{Writer: passed, Unselected: true, Rules: []string{"keeps"}},
		Rollup: rollup.Config{Rules: []rollup.Rule{{Name: "consumes", Match: `{__name__=~"both|consumed"}`}, {Name: "keeps", Match: "both"}}}})
	for ms := range int64(3) { // the receiver knows the series from the second request on
		samples := []rollup.Sample{sample("both", 1+ms, 1, "replica", "a"), sample("consumed", 1+ms, 1)}
		want := []string{fmt.Sprint(`both{__tenant__="red",replica="a"} `, 1+ms, " 1")}
		for i := range 5 { // more than MaxSeries
			samples, want = append(samples, sample(fmt.Sprint("other", i), 1+ms, 2)), append(want, fmt.Sprint("other", i, `{__tenant__="red"} `, 1+ms, " 2"))
		}
		if answer := post(r, writePath, v1(samples...), tenantHeader, "red"); answer.Code != http.StatusNoContent {
			t.Errorf("got %d %s", answer.Code, answer.Body)
		}
		passed.want(t, want...)
	}
	answer := post(r, otlpPath, []byte(exampleOTLP), "Content-Type", jsonType)
	if lines := passed.take(); !strings.Contains(answer.Body.String(), "(6 of 13): series sent_bytes_total") || strings.Contains(lines, "delta") || !strings.Contains(lines, "stale") {
		t.Errorf("the answer is %s, and these have passed:\n%s", answer.Body, lines)
	}
	passed.failure = errors.New("no leader")
	if answer := post(r, writePath, v1(sample("other", 9, 1))); answer.Code != http.StatusServiceUnavailable {
		t.Errorf("a sample that could not pass is answered with %d", answer.Code)
	}
}

func TestSeriesThatStopPassingEnd(t *testing.T) {
	passed := &topic{}
	var r *Receiver
	edit := func(match string, passes bool) {
		config := Config{ReplicaLabel: "replica", Rollup: rollup.Config{Rules: []rollup.Rule{{Name: "r", Match: match}}}}
		config.Pass = PassThrough{Writer: passed, Unselected: passes}
		next, _ := newReceiver(t, config)
		if r != nil {
			next.TakeOver(r)
		}
		r = next
	}
	send := func(ms int64) int {
		return post(r, writePath, v1(sample("a", ms, 1), sample("b", ms, 1, "replica", "x"), sample("c", ms, 1))).Code
	}
	edit("a", true)
	edit(`{__name__=~"a|b"}`, true)
	edit(`{__name__=~"b|a"}`, true) // before the next sample
	passed.failure = errors.New("no leader")
	if send(1) != http.StatusServiceUnavailable {
		t.Fatal("the request has not failed")
	}
	passed.failure = nil
	passed.take()
	send(1)
	send(2)
	passed.want(t, `b{replica="x"} 1 NaN stale`, "c{} 1 1", "c{} 2 1")

	r.now = func() time.Time { return time.Now().Add(lookback) }
	post(r, writePath, v1(sample("b", 3, 1, "pod", "new")))
	passed.want(t)

	edit("a", false)
	send(4)
	if lines := passed.take(); !strings.HasSuffix(lines, "c{} 4 NaN stale") {
		t.Errorf("when nothing passes any more, the topic gets:\n%s", lines)
	}
}

// recordOf returns a record of the topic of Config.Pass with a series for each name.
func recordOf(names ...string) (b rollup.Batch) {
	for _, name := range names {
		c := metric.ContentsOf(&b)
		c.Points = append(c.Points, metric.Point{Labels: metric.Labels(rollup.NewLabels(name, nil)), Reading: metric.Reading{Time: 1, Value: 1}})
	}
	return b
}

func rejectBad(lines []string) int {
	if slices.Contains(lines, "- bad{} 1") || slices.Contains(lines, "a bad{} 1") {
		return http.StatusBadRequest
	}
	return 0
}

func TestForwardLosesOnlyRejectedSamples(t *testing.T) {
	s := newStore(t, rejectBad)
	target := Forward(s.url)
	first := recordOf("a", "b")
	second := recordOf("c", "bad", "d", "e", "bad")
	if err := target.Write(t.Context(), batchOf(0, first, second)); !errors.Is(err, sink.ErrRejected) {
		t.Fatalf("got %v", err)
	}
	must(t, target.Write(t.Context(), batchOf(0, first)))
	for range 2 { // an error policy can retry
		if err := target.Write(t.Context(), batchOf(1, second)); !errors.Is(err, sink.ErrRejected) || !strings.Contains(err.Error(), "2 of its 5 samples are missing, such as bad{}") {
			t.Errorf("got %v", err)
		}
	}
	s.want(t, "- a{} 1", "- b{} 1", "- c{} 1", "- d{} 1", "- e{} 1")
}

func TestSearchForRejectedSamplesIsLimited(t *testing.T) {
	slow.Extra(t)
	const samples = 5000
	s := newStore(t, rejectBad)
	began := time.Now()
	err := Forward(s.url).Write(t.Context(), batchOf(0, recordOf(slices.Repeat([]string{"bad"}, samples)...)))
	s.want(t)
	if !strings.Contains(fmt.Sprint(err), "5000 of") || s.requests > 2*int((searchCredit+time.Since(began))/searchPause)+20 {
		t.Errorf("after %d requests: %v", s.requests, err)
	}
}

func TestSenderThatIsAlwaysRejectedCostsFewRequests(t *testing.T) {
	s := newStore(t, rejectBad)
	target := Forward(s.url)
	stored := []string{}
	records := make([]rollup.Batch, 400)
	for i := range records {
		records[i] = recordOf("bad")
		bad := &metric.ContentsOf(&records[i]).Points[0]
		bad.Labels = bad.Labels.With(metric.TenantLabel, "a")
		if i%2 == 0 {
			records[i] = recordOf(fmt.Sprint("good", i))
			stored = append(stored, fmt.Sprintf("- good%d{} 1", i))
		}
	}
	skipped := 0
	var write func(from, to int) // as an app does
	write = func(from, to int) {
		switch err := target.Write(t.Context(), batchOf(int64(from), records[from:to]...)); {
		case err == nil:
		case to-from == 1:
			empty := batchOf[rollup.Batch](int64(from))
			empty.To = int64(to)
			skipped++
			must(t, target.Write(t.Context(), empty))
		default:
			write(from, (from+to)/2)
			write((from+to)/2, to)
		}
	}
	write(0, len(records))
	if skipped != 200 || s.requests > 60 {
		t.Errorf("%d records were skipped, after %d requests", skipped, s.requests)
	}
	s.want(t, stored...)
}
