// Command otel sends a counter with the OpenTelemetry SDK for Go, by gRPC and by HTTP. Only the environment configures it.
package main

import (
	"context"
	"errors"
	"log"

	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/sdk/metric"
)

func main() {
	ctx := context.Background()
	grpc, grpcErr := otlpmetricgrpc.New(ctx)
	http, httpErr := otlpmetrichttp.New(ctx)
	if err := errors.Join(grpcErr, httpErr); err != nil {
		log.Fatal(err)
	}
	for name, exporter := range map[string]metric.Exporter{"go.grpc": grpc, "go.http": http} {
		provider := metric.NewMeterProvider(metric.WithReader(metric.NewPeriodicReader(exporter)))
		counter, err := provider.Meter("test").Int64Counter(name)
		counter.Add(ctx, 7)
		if err := errors.Join(err, provider.Shutdown(ctx)); err != nil {
			log.Fatal(err)
		}
	}
}
