package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// backlogOf returns samples whose values equal their times. Every fifth series is scraped half as often.
func backlogOf(series, times int) (points []metric.Point) {
	for at := 1; at <= times; at++ {
		for i := range series {
			if i%5 != 4 || at%2 == 1 {
				labels := metric.Labels(rollup.NewLabels(fmt.Sprint("s", i), nil))
				points = append(points, metric.Point{Labels: labels, Reading: metric.Reading{Time: int64(at), Value: float64(at)}})
			}
		}
	}
	return points
}

// repeatTo repeats a batch to a server that already has some samples, and that rejects requests as Prometheus does.
func repeatTo(t *testing.T, has, batch []metric.Point) (missing, requests int, err error) {
	stored := map[string][]float64{}
	for _, p := range has {
		stored[p.Labels.String()] = append(stored[p.Labels.String()], p.Value)
	}
	parse := func(line string) (series string, at float64) {
		fields := strings.Fields(line)
		at, _ = strconv.ParseFloat(fields[2], 64)
		return fields[1], at
	}
	s := newStore(t, func(lines []string) int {
		for _, line := range lines {
			if series, at := parse(line); len(stored[series]) > 0 && at < slices.Max(stored[series]) {
				return http.StatusBadRequest
			}
		}
		for _, line := range lines {
			series, at := parse(line)
			stored[series] = append(stored[series], at)
		}
		return 0
	})
	var record rollup.Batch
	metric.ContentsOf(&record).Points = batch
	b := batchOf(0, record)
	b.Repeated = true
	err = Forward(s.url).Write(t.Context(), b)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range batch {
		if !slices.Contains(stored[p.Labels.String()], p.Value) {
			missing++
		}
	}
	return missing, s.requests, err
}

func TestRepeatedBatchIsCompletedWithFewRequests(t *testing.T) {
	slow.Extra(t)
	check := func(batch []metric.Point, stored, most int) {
		if missing, requests, err := repeatTo(t, batch[:stored], batch); missing > 0 || requests > most || err != nil {
			t.Errorf("the server had %d of %d samples, and lacks %d after %d requests: %v", stored, len(batch), missing, requests, err)
		}
	}
	byTime := backlogOf(10, 5)
	bySeries := slices.Clone(byTime)
	slices.SortStableFunc(bySeries, func(a, b metric.Point) int { return strings.Compare(string(a.Labels), string(b.Labels)) })
	for stored := range len(byTime) + 1 {
		check(byTime, stored, 20)
		check(bySeries, stored, 20)
	}
	large := backlogOf(3000, 4)
	check(large, 0, 2)
	check(large, len(large), 12)
	check(large, maxRequestSamples, 25)
}

func TestOutOfOrderSeriesDoesNotHideARepeatedBatch(t *testing.T) {
	batch := backlogOf(10, 5)
	for _, foreign := range batch[:10] {
		foreign.Value = 99
		own := len(slices.DeleteFunc(slices.Clone(batch), func(p metric.Point) bool { return p.Labels != foreign.Labels }))
		if missing, _, err := repeatTo(t, []metric.Point{foreign}, batch); missing != own || !errors.Is(err, sink.ErrRejected) {
			t.Errorf("someone else writes %s, and %d samples are missing, want %d: %v", foreign.Labels, missing, own, err)
		}
	}
}

func TestRequestsShrinkUntilASlowServerTakesThem(t *testing.T) {
	s := newStore(t, func(lines []string) int {
		if len(lines) > minRequestSamples {
			return http.StatusGatewayTimeout
		}
		return 0
	})
	target := Forward(s.url)
	b := batchOf(0, recordOf(slices.Repeat([]string{"x"}, 2*minRequestSamples)...))
	for failures := 0; target.Write(t.Context(), b) != nil; failures++ {
		if failures == 5 {
			t.Fatal("the requests stay too large")
		}
		b.Repeated = true
	}
}

func TestRejectedHistoryCostsOneRequest(t *testing.T) {
	s := newStore(t, func(lines []string) int {
		if strings.Contains(strings.Join(lines, " "), "history") {
			return http.StatusBadRequest
		}
		return 0
	})
	old := sample("history", 1, 1)
	old.Recomputed = true
	samples := append(slices.Repeat([]rollup.Sample{old}, 1000), sample("live", 2, 2))
	must(t, RemoteWrite(s.url).Write(t.Context(), batchOf(0, samples...)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests != 2 {
		t.Errorf("the server has received %d requests, want one for the history and one for the live result", s.requests)
	}
}
