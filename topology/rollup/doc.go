// Package rollup aggregates metrics by rules: it turns many series into few, and short intervals into long ones.
//
//	samples := rollup.NewTopic("samples", topology.Partitions(8))
//	t := topology.New()
//	rollup.Aggregate(t.From(samples), "rollups", rollup.Config{Rules: []rollup.Rule{{
//		Name:    "job",
//		Match:   `http_requests_total{env="prod"}`,
//		By:      []string{"job", "status"},
//		Every:   []time.Duration{time.Minute, time.Hour},
//		Outputs: []rollup.Output{rollup.Rate, rollup.Total},
//	}}}).ToSink("prometheus", metrics.RemoteWrite("http://prometheus:9090/api/v1/write"))
//
// Package stream/metrics receives the samples from Prometheus and OpenTelemetry, and sends the results on. The command `leat rollup`
// does all of that from a file. docs/guides/metrics.md is the guide for both.
//
// # How it works
//
//	receiver -> topic of samples -> collector -> repartition topic -> merger -> results
//	            by series                        by group
//
// A collector has all samples of its series. It drops repeated samples, turns counters into increases, and adds the samples to a
// cell for each rule, group and window. When a window closes, it sends its cells on. So the repartition topic has one small value for
// each group, window and partition, however many samples there are. A merger adds the cells of a group to its windows of all lengths,
// and emits the results when all collectors have reported that they have closed a window, and none holds the group.
//
// The results depend only on what is in the topic of samples, apart from the rounding of sums. A rollup needs the default guarantee,
// stream.ExactlyOnce. These files explain the mechanisms:
//
//   - event_time.go and hold.go: when a window closes
//   - review.go and inbox.go: how collectors tell the mergers, in an order that a replay repeats
//   - counter.go: what counts as growth
//   - first_window.go, edit.go and rewind.go: what happens at the first start, after a change of the rules, and after a reset
//   - journal.go: how the state is saved
package rollup
