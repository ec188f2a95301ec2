package sinks

import (
	"context"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

// writeTraced writes a batch to the target, with tracing if it is enabled.
//
// A batch contains records from many traces, but a span belongs to only one. Span links wouldn't show in each trace
// when its row was stored. So each trace gets its own span that covers the whole write. The target receives the last
// span's context.
func (w *writer) writeTraced(ctx context.Context, batch plan.SinkBatch) (err error) {
	if w.cfg.Tracer == nil {
		return w.Target.Write(ctx, batch)
	}
	inSpan := ctx
	seen := map[report.TraceContext]bool{}
	for _, r := range batch.Records {
		parent, sampled := plan.SampledTraceOf(r.Headers)
		if !sampled || seen[parent] {
			continue
		}
		seen[parent] = true
		var end func(error)
		inSpan, _, end = w.cfg.Tracer.Start(ctx, plan.Step{
			Kind: plan.WriteStep, Parent: parent, App: w.cfg.App, Operator: w.Operator,
			Topic: w.partition.Topic, Partition: w.partition.Partition, Offset: r.Offset, Records: len(batch.Records),
		})
		defer func() { end(err) }()
	}
	return w.Target.Write(inSpan, batch)
}
