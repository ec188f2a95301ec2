package main

import (
	"context"
	"flag"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestMeasure(t *testing.T) {
	top, _ := measure()
	d := streamtest.New(t, top)
	in := d.Input(requests)
	minute := d.Now()
	for n := range 100 {
		in.Send("GET /", Request{Status: 200, Duration: time.Duration(n+1) * time.Millisecond}, minute)
	}
	in.Send("GET /", Request{Status: 503, Duration: time.Second}, minute.Add(time.Minute))

	stats := d.WindowStore("stats", serde.String, serde.JSON[Stats]())
	first, _ := stats.Get("GET /", minute)
	if r := newRow(topology.WindowedKey[string]{}, first); r.Requests != 100 || r.Errors != 0 || r.P99 < 98 || r.P99 > 100 {
		t.Errorf("first minute: %+v", r)
	}
	if second, _ := stats.Get("GET /", minute.Add(time.Minute)); second.Requests != 1 || second.Errors != 1 {
		t.Errorf("second minute: %+v", second)
	}
}

func TestService(t *testing.T) {
	t.Setenv("ADMIN_PASSWORD", "sesame")
	t.Setenv("DATABASE_URL", "")
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	address := brokertest.FreeAddress(t)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, flag.NewFlagSet("routes", flag.ContinueOnError), []string{"--bootstrap", b.Addr(), "--listen", address})
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for url, want := range map[string]string{
		address + "/stats":       `"route":"GET /stats"`,
		address + "/admin/leat/": "log in",
		"ada:sesame@" + address + "/admin/leat/apps/routes/topics": `href="/admin/leat/topics/requests"`,
	} {
		await.True(t, url+" shows "+want, func() bool {
			response, err := client.Get("http://" + url)
			if err != nil {
				return false
			}
			defer response.Body.Close()
			page, _ := io.ReadAll(response.Body)
			return strings.Contains(string(page), want)
		})
	}
}
