package snippets

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

var samples = rollup.NewTopic("samples", topology.Partitions(4), topology.Retention(24*time.Hour))

var rules = rollup.Config{Rules: []rollup.Rule{{
	Name:    "job",
	Match:   `http_requests_total{env="prod"}`,
	By:      []string{"job", "status"},
	Every:   []time.Duration{time.Minute, time.Hour},
	Outputs: []rollup.Output{rollup.Rate, rollup.Total},
}}}

func rollUpMetrics(url string) *topology.Topology {
	t := topology.New()
	results := rollup.Aggregate(t.From(samples), "rules", rules)
	results.ToSink("prometheus", metrics.RemoteWrite(url), topology.OnError(topology.Skip()))
	return t
}

func receive(ctx context.Context, r *program.Running) error {
	receiver, err := metrics.NewReceiver(r.App.Writer(samples), metrics.Config{Rollup: rules, Logger: r.Config.Logger, Metrics: r.Config.Metrics})
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:9201")
	if err != nil {
		return err
	}
	return receiver.Serve(ctx, l, receiver.Handler())
}

func TestMetricsTopologyIsValid(t *testing.T) {
	program.New("rollups", nil, program.Go(receive))
	if _, err := rollUpMetrics("http://localhost:9090/api/v1/write").Build(); err != nil {
		t.Error(err)
	}
}
