package snippets

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

func newApp(t *topology.Topology, address, dir string) (*stream.App, error) {
	plan, err := t.Build()
	if err != nil {
		return nil, err
	}
	return stream.New(plan, stream.Config{AppID: "cafe", Bootstrap: []string{address}, StateDir: dir})
}

func writeSale(ctx context.Context, config stream.Config) error {
	w, err := stream.NewWriter(config, sales)
	if err != nil {
		return err
	}
	defer w.Close()
	return w.Write(ctx, "latte", Sale{Shop: "harbor", Cups: 2})
}

func cupsSoFar(ctx context.Context, config stream.Config) (total int, err error) {
	for r, err := range stream.Read(ctx, config, sales, stream.UntilEnd()) {
		if err != nil {
			return 0, err
		}
		total += r.Value.Cups
	}
	return total, nil
}

func lastHour(ctx context.Context, app *stream.App, minutes *topology.WindowedTable[string, int]) (lines []string, err error) {
	now := time.Now()
	for e, err := range app.WindowedTable(minutes).Fetch(ctx, "latte", now.Add(-time.Hour), now) {
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprint(e.Key.StartTime().Format("15:04 "), e.Value))
	}
	return lines, nil
}

func printTotals(ctx context.Context, app *stream.App, totals *topology.Table[string, int]) error {
	for change, err := range app.Table(totals).WatchAll(ctx) {
		if errors.Is(err, stream.ErrSuperseded) {
			return nil // a deploy has replaced this process, and the new version has its own watch
		}
		if err != nil {
			return err
		}
		fmt.Println(change.Kind, change.Key, change.Value)
	}
	return nil
}

func serveTotals(mux *http.ServeMux, app *stream.App, totals *topology.Table[string, int]) {
	mux.HandleFunc("GET /totals/{product}", func(w http.ResponseWriter, r *http.Request) {
		app.ServeChanges(w, r, app.Table(totals).Watch(r.Context(), r.PathValue("product")))
	})
}

func TestAppOnABroker(t *testing.T) {
	b := brokertest.Start(t, brokertest.Set("group.initial.rebalance.delay.ms", "0"))
	config := stream.Config{Bootstrap: []string{b.Addr()}}

	createTopic(t, b.Addr(), sales.Name)
	if err := writeSale(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if total, err := cupsSoFar(t.Context(), config); total != 2 || err != nil {
		t.Fatalf("got %d cups (%v), want 2", total, err)
	}
	top := topology.New()
	byProduct := top.From(sales).GroupByKey()
	totals := byProduct.Aggregate("totals", addCups)
	minutes := byProduct.Window(topology.Tumbling(time.Minute)).Aggregate("minutes", addCups, topology.Retention(time.Hour))
	app, err := newApp(top, b.Addr(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- app.Run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	await.True(t, "the sale is in both tables", func() bool {
		total, found, err := app.Table(totals).Get(ctx, "latte")

		lines, _ := lastHour(ctx, app, minutes)
		return total == 2 && found && err == nil && len(lines) == 1
	})
	serveTotals(http.NewServeMux(), app, totals)
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := printTotals(canceled, app, totals); err != nil {
		t.Error(err)
	}
}

func TestBrokerSetting(t *testing.T) {
	config := broker.Config{DataDir: "data"}
	err := config.Set("num.partitions", "4")

	if err != nil {
		t.Error(err)
	}
}

func TestLogin(t *testing.T) {
	config := stream.Config{AppID: "orders", Bootstrap: []string{"kafka-1.example.com:9093"}}
	authorities := x509.NewCertPool()

	config.TLS = &tls.Config{RootCAs: authorities}
	config.SASL = scram.Auth{User: "orders", Pass: "secret"}.AsSha512Mechanism()

	plan, err := totalCups().Build()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.New(plan, config); err != nil {
		t.Error(err)
	}
}

func createTopic(t *testing.T, address, name string) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, name); err != nil {
		t.Fatal(err)
	}
}
