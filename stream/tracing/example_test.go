package tracing_test

import (
	"log"

	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/tracing"
	"github.com/leatlog/leat/topology"
)

func Example() {
	t := topology.New()
	t.From(orders).GroupByKey().Count("counts").To(totals)

	exporter, err := stdouttrace.New() // or otlptracehttp.New(ctx), for a collector
	if err != nil {
		log.Fatal(err)
	}
	provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter))
	program.Main("shop", t, program.Trace(tracing.New(provider)))
}
