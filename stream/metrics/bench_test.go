package metrics

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"

	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	resourcepb "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

type discard struct{}

func (discard) Partitions(context.Context) (int, error) { return partitions, nil }

func (discard) WriteRecords(context.Context, ...*topology.Record[string, rollup.Batch]) error {
	return nil
}

// BenchmarkReceive compares the protocols, for series with eight labels that the receiver knows already.
func BenchmarkReceive(b *testing.B) {
	var samples []rollup.Sample
	for i := range 2000 {
		samples = append(samples, sample("http_requests_total", 1, float64(i), "cluster", "eu-west-1", "instance", "10.0.3.17:8080", "job", "shop",
			"pod", "shop-7d9f8b6c5-0a1b2", "method", []string{"GET", "POST"}[i%2], "path", fmt.Sprint("/api/v1/resource", i/10), "status", fmt.Sprint(200+i/2%5)))
	}
	for _, c := range []struct {
		name, path, contentType string
		body                    []byte
	}{
		{"remote-write-1", writePath, protobufType, appendV1(nil, outgoingOf(recordsOf(samples...)))},
		{"remote-write-2", writePath, v2Type, asV2(samples)},
		{"otlp", otlpPath, protobufType, asOTLP(samples)},
	} {
		b.Run(c.name, func(b *testing.B) {
			r, err := NewReceiver(discard{}, Config{})
			must(b, err)
			for b.Loop() {
				if answer := post(r, c.path, c.body, "Content-Type", c.contentType, "Content-Encoding", "identity"); answer.Code >= http.StatusMultipleChoices {
					b.Fatal(answer.Body)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(samples)), "ns/sample")
		})
	}
}

func asV2(samples []rollup.Sample) []byte {
	request := writev2.Request{Symbols: []string{""}}
	reference := func(text string) uint32 {
		if !slices.Contains(request.Symbols, text) {
			request.Symbols = append(request.Symbols, text)
		}
		return uint32(slices.Index(request.Symbols, text))
	}
	for _, s := range samples {
		series := &writev2.TimeSeries{Samples: []*writev2.Sample{{Timestamp: s.Time.UnixMilli(), Value: s.Value}},
			Metadata: &writev2.Metadata{Type: writev2.Metadata_METRIC_TYPE_COUNTER}}
		for name, value := range s.Labels.All() {
			series.LabelsRefs = append(series.LabelsRefs, reference(name), reference(value))
		}
		request.Timeseries = append(request.Timeseries, series)
	}
	encoded, _ := request.MarshalVT()
	return encoded
}

// asOTLP returns samples of one metric and one resource.
func asOTLP(samples []rollup.Sample) []byte {
	attributes := func(labels rollup.Labels, names ...string) (list []*commonpb.KeyValue) {
		for _, name := range names {
			list = append(list, &commonpb.KeyValue{Key: name, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: labels.Get(name)}}})
		}
		return list
	}
	sum := &metricspb.Sum{IsMonotonic: true}
	for _, s := range samples {
		sum.DataPoints = append(sum.DataPoints, &metricspb.NumberDataPoint{Attributes: attributes(s.Labels, "method", "path", "status"),
			TimeUnixNano: uint64(s.Time.UnixNano()), Value: &metricspb.NumberDataPoint_AsDouble{AsDouble: s.Value}})
	}
	encoded, _ := proto.Marshal(&collectorpb.ExportMetricsServiceRequest{ResourceMetrics: []*metricspb.ResourceMetrics{{
		Resource:     &resourcepb.Resource{Attributes: attributes(samples[0].Labels, "cluster", "instance", "job", "pod")},
		ScopeMetrics: []*metricspb.ScopeMetrics{{Metrics: []*metricspb.Metric{{Name: "http.requests", Data: &metricspb.Metric_Sum{Sum: sum}}}}},
	}}})
	return encoded
}
