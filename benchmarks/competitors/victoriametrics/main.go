// Command victoriametrics runs the workload "rollup" with the decoder and the stream aggregation of VictoriaMetrics, as vmagent does.
// It is a module of its own, because only this workload needs that large dependency.
//
// The arguments are the address for remote write and an output, such as "total". A line on the standard input ends the last interval,
// and the program prints the number of samples in all results.
package main

import (
	"bufio"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/VictoriaMetrics/VictoriaMetrics/lib/prompb"
	"github.com/VictoriaMetrics/VictoriaMetrics/lib/protoparser/promremotewrite/stream"
	"github.com/VictoriaMetrics/VictoriaMetrics/lib/streamaggr"
)

// rules turns off interval alignment. Otherwise the final flush could be timestamped two minutes ahead, and would
// drop all series as stale.
const rules = `
- match: http_requests_total
  by: [job, path, status]
  interval: 1m
  outputs: [%s, count_samples]
  flush_on_shutdown: true
  no_align_flush_to_interval: true
`

func main() {
	var counted atomic.Int64
	aggregators, err := streamaggr.LoadFromData(fmt.Appendf(nil, rules, os.Args[2]), func(results []prompb.TimeSeries) {
		for _, r := range results {
			for _, label := range r.Labels {
				if label.Name == "__name__" && strings.HasSuffix(label.Value, "count_samples") {
					counted.Add(int64(r.Samples[0].Value))
				}
			}
		}
	}, nil, "benchmark")
	if err != nil {
		log.Fatal(err)
	}
	buffers := sync.Pool{New: func() any { return new([]uint32) }}
	go func() {
		log.Fatal(http.ListenAndServe(os.Args[1], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			matched := buffers.Get().(*[]uint32)
			defer buffers.Put(matched)
			err := stream.Parse(r.Body, false, func(series []prompb.TimeSeries, _ []prompb.MetricMetadata) error {
				*matched = aggregators.Push(series, *matched)
				return nil
			})
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			}
		})))
	}()
	bufio.NewScanner(os.Stdin).Scan()
	aggregators.MustStop()
	fmt.Println(counted.Load())
	select {} // stay alive so that the benchmark can read our resource usage
}
