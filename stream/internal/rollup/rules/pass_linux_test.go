package rules

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

func TestPassThroughEndsWithoutLoss(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	to := startTarget(t, func(w http.ResponseWriter, _ string) bool {
		refuse := !up.Load()
		if refuse {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return refuse
	})
	const file = "receive: {listen: ADDRESS}\nsamples: {partitions: 2}\nrules:\n- {name: a, match: consumed, every: 1h, outputs: last}\n" +
		"- {name: b, match: kept, every: 1h, outputs: last, keep_input: %v}\nsend: {pass_through: %[1]v, remote_write: {url: %s}}"
	r := start(t, fmt.Sprintf(file, true, to.url))
	send := func() {
		for _, name := range []string{"consumed", "kept", "other"} {
			must(t, r.send(rollup.Sample{Labels: rollup.NewLabels(name, nil), Time: time.Now()}))
		}
	}
	send()
	r.reload(fmt.Sprintf(file, false, to.url), "reloaded")
	up.Store(true)
	await.True(t, "the samples have passed", func() bool { return to.count("\x04kept") == 1 && to.count("other") == 1 })
	if to.count("\x08consumed") > 0 {
		t.Error("the input of a rule has passed")
	}
	await.True(t, "the series that have passed get stale markers", func() bool {
		send()
		return to.count(staleMarker) == 2
	})
}

func TestSeriesThatStopPassingEndAfterARestart(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	to := startTarget(t, func(http.ResponseWriter, string) bool { return false })
	broker := brokertest.Start(t)
	run := func(match string) *server {
		process := startRollup(t, "the process for "+match, broker.Addr(),
			fmt.Sprintf("rules: {name: r, match: %s, every: 1h, outputs: last}\nsend: {pass_through: true, remote_write: {url: %s}}", match, to.url))
		sample := rollup.Sample{Labels: rollup.NewLabels("memory", nil), Time: time.Now(), Value: 1}
		await.True(t, "the receiver takes the sample", func() bool { return process.send(sample) == nil })
		return process
	}
	first := run("other")
	c, err := client.New(client.Config{Bootstrap: []string{broker.Addr()}})
	must(t, err)
	defer c.Close()
	await.True(t, "the sample has passed, and the settings are noted", func() bool {
		recent, _ := (&File{name: "rollup"}).recentPassing(t.Context(), c)
		return to.count("memory") == 1 && len(recent) == 2
	})
	first.Kill()
	run("memory")
	await.True(t, "the series gets a stale marker", func() bool { return to.count(staleMarker) > 0 })
}

func TestResultWithTheLabelsOfAPassingSeriesIsAProblem(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	to := startTarget(t, func(http.ResponseWriter, string) bool { return false })
	r := start(t, "receive: {listen: ADDRESS}\nsamples: {partitions: 1}\nwait: {grace: 100ms}\nsend: {pass_through: true, remote_write: {url: "+to.url+"}}\n"+
		`rules: {name: r, match: 'x{pod!=""}', without: [pod], every: 1s, outputs: total, as: '{metric}'}`)
	await.True(t, "the health names the series", func() bool {
		_ = r.send(rollup.Sample{Labels: rollup.NewLabels("x", nil), Time: time.Now()}, rollup.Sample{Labels: rollup.NewLabels("x", map[string]string{"pod": "a"}), Time: time.Now()})
		return strings.Contains(r.details(), "a sender has the series x{}")
	})
}

// staleMarker is in a request that ends a series.
const staleMarker = "\x02\x00\x00\x00\x00\x00\xf0\x7f"

// The process is killed after Prometheus has stored a request, but before the answer arrives. So Prometheus gets old samples again.
func TestPassThroughToPrometheus(t *testing.T) {
	needPrometheus(t)
	t.Parallel()
	store := newPrometheus(t, "Prometheus", "{}").start()
	var up, holding atomic.Bool
	held := make(chan struct{}, 1)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: store.address})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if holding.CompareAndSwap(true, false) {
			held <- struct{}{}
			<-r.Request.Context().Done()
		}
		return nil
	}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, request)
	}))
	t.Cleanup(web.Close)
	process := startRollup(t, "the process", brokertest.Start(t).Addr(),
		"rules: {name: r, match: consumed, every: 1m, outputs: last}\nsend: {pass_through: true, remote_write: {url: "+web.URL+"/api/v1/write}}")
	const series, rounds = 30, 20
	start := time.Now().Add(-10 * time.Minute)
	send := func(round int) {
		var samples []rollup.Sample
		for i := range series {
			samples = append(samples, rollup.Sample{Labels: rollup.NewLabels("x", map[string]string{"i": fmt.Sprint(i)}), Time: start.Add(time.Duration(round) * time.Second), Value: 1})
		}
		if round == rounds-1 {
			samples = append(samples, rollup.Sample{Labels: rollup.NewLabels("ancient", nil), Time: start.Add(-5 * time.Hour)})
		}
		await.True(t, "the receiver takes the samples", func() bool { return process.send(samples...) == nil })
	}
	for round := range rounds {
		send(round)
		if round == rounds/2 {
			holding.Store(true)
			up.Store(true)
			<-held
			process.Kill()
			process.start()
		}
	}
	await.True(t, "Prometheus has all samples but the one that it rejects", func() bool {
		sums := store.ask("query_range", url.Values{"query": {"sum(sum_over_time(x[1h]))"}, "step": {"60"},
			"start": {fmt.Sprint(start.Unix() + 60)}, "end": {fmt.Sprint(start.Unix() + 60)}})
		log, _ := os.ReadFile(process.Log)
		return len(sums) == 1 && sums[0].Values[0].value[""] == series*rounds && strings.Contains(string(log), "rejects a record: ancient{}")
	})
}
