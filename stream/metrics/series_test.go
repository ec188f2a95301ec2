package metrics

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/klauspost/compress/snappy"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// The receiver does not decode the labels of a series that it knows, unless it needs them.
func TestKnownSeriesOfRemoteWrite1(t *testing.T) {
	r, to := newReceiver(t, Config{ReplicaLabel: "replica"})
	of := func(replica string, ms int64) rollup.Sample { return sample("x", ms, 1, "replica", replica) }
	post(r, writePath, v1(of("a", 1), of("b", 1)))
	first := to.takeWithoutLabels()
	post(r, writePath, v1(of("a", 1), of("b", 1)))
	if to.takeWithoutLabels() != first {
		t.Error("the series or their replicas have changed")
	}
	post(r, writePath, v1(of("a", 2)))
	to.want(t, "{} 2 1")

	to.failure = errors.New("no leader")
	post(r, writePath, v1(of("a", 2+metric.LabelPeriod)))
	to.failure = nil
	post(r, writePath, v1(of("a", 2+metric.LabelPeriod), of("a", 3+metric.LabelPeriod)))
	to.want(t, "x{} 600002 1", "{} 600003 1")

	for _, ms := range []int64{0, time.Now().Add(time.Hour).UnixMilli()} {
		if answer := post(r, writePath, v1(of("b", ms))); answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), "series x{}") {
			t.Errorf("the time %d is answered with %d %s", ms, answer.Code, answer.Body)
		}
	}
	to.want(t)
}

// Protobuf allows the fields in any order, so the labels before the sample need not be all.
func TestLabelsAfterTheSample(t *testing.T) {
	r, to := newReceiver(t, Config{})
	for i, fields := range []string{"name sample", "name sample job", "sample name job", "name sample sample"} {
		var m easyproto.Marshaler
		series := m.MessageMarshaler().AppendMessage(v1Series)
		for field := range strings.FieldsSeq(fields) {
			if field == "sample" {
				series.AppendMessage(v1Sample).AppendInt64(v1Timestamp, int64(1+i))
				continue
			}
			label := series.AppendMessage(v1Label)
			label.AppendString(v1Name, strings.Replace(field, "name", metric.NameLabel, 1))
			label.AppendString(v1Text, "x")
		}
		post(r, writePath, snappy.Encode(nil, m.Marshal(nil)))
	}
	to.want(t, `x{job="x"} 2 0`, "x{} 1 0", "{} 3 0", "{} 4 0", "{} 4 0")
}

func TestOneJobCannotLockOutTheOthers(t *testing.T) {
	r, to := newReceiver(t, Config{MaxSeries: 100})
	now := time.Now()
	r.now = func() time.Time { return now }
	// send returns how many of the first n series of a job are taken.
	send := func(job string, n int) int {
		var samples []rollup.Sample
		for i := range n {
			samples = append(samples, sample("x", 1, 1, "job", job, "user", fmt.Sprint(i)))
		}
		post(r, writePath, v1(samples...))
		return strings.Count(to.takeWithoutLabels(), "\n")
	}
	got := []int{send("shop", 10), send("faulty", 1000), send("shop", 20), send("faulty", 1000), send("new", 1000), send("shop", 30)}
	if want := []int{10, 90, 20, 90, 15, 20}; !slices.Equal(got, want) {
		t.Errorf("the receiver has taken %v series, want %v", got, want)
	}
	for range seriesMinutes + 1 {
		now = now.Add(time.Minute)
		send("shop", 20)
	}
	if taken := send("new", 1000); taken != 80 || len(r.series.entries) != 125 {
		t.Errorf("after the other series have ended, it takes %d new ones, and has %d slots", taken, len(r.series.entries))
	}
}

func TestUnselectedSeriesHaveTheirOwnLimit(t *testing.T) {
	r, to := newReceiver(t, Config{MaxSeries: 4, Rollup: rollup.Config{Rules: []rollup.Rule{{Name: "r", Match: "x"}}}})
	for _, name := range []string{"flood", "x"} {
		var samples []rollup.Sample
		for i := range map[string]int{"flood": 100, "x": 4}[name] {
			samples = append(samples, sample(name, 1, 1, "user", fmt.Sprint(i)))
		}
		answer := post(r, writePath, v1(samples...))
		if taken := strings.Count(to.takeWithoutLabels(), "\n"); answer.Code != http.StatusNoContent || taken != 4 {
			t.Errorf("the topic has got %d samples of %s, with the answer %d %s", taken, name, answer.Code, answer.Body)
		}
	}
}

// An SDK of OpenTelemetry sends once a minute by default.
func TestResultsOfASingleSenderFollowTheGrace(t *testing.T) {
	rule := rollup.Rule{Name: "r", Match: "x", Every: []time.Duration{2 * time.Minute}, Outputs: []rollup.Output{rollup.Count}}
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 2, 1, []rollup.Rule{rule})
	for r.now.Sub(noon) < 4*time.Minute+16*time.Second {
		r.tick()
		if r.now.Second() == 5 {
			must(t, r.receivers[0].Write(t.Context(), sample("x", r.now.UnixMilli(), 1)))
		}
	}
	r.Commit()
	if results := r.Output(resultsTopic).Read(); len(results) != 1 || results[0].Value.Value != 2 {
		t.Errorf("a second after the grace of the first complete window, the results are %v", results)
	}
}

func TestSeriesKeepTheirPlacesAfterAReload(t *testing.T) {
	send := func(r *Receiver, job string, series int) int {
		var samples []rollup.Sample
		for i := range series {
			samples = append(samples, sample("x", 1, 1, "job", job, "i", fmt.Sprint(i)))
		}
		return post(r, writePath, v1(samples...)).Code
	}
	before, _ := newReceiver(t, Config{MaxSeries: 100})
	send(before, "healthy", 80)
	after, to := newReceiver(t, Config{MaxSeries: 100})
	after.TakeOver(before)
	send(after, "flood", 500)
	to.take()
	if code := send(after, "healthy", 80); code != http.StatusNoContent || strings.Count(to.take(), "healthy") != 80 {
		t.Errorf("the healthy job gets the status %d, or the topic lacks its labels", code)
	}
}
