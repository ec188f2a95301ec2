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
func (w *writer) writeTraced(ctx context.Context, from, to int64, records []plan.Record) (err error) {
	batch := plan.SinkBatch{Partition: w.id, From: from, To: to, Repeated: to <= w.repeat.until, Records: records}
	if w.cfg.Tracer == nil {
		return w.Target.Write(ctx, batch)
	}
	inSpan := ctx
	seen := map[report.TraceContext]bool{}
	for i := range records {
		parent, sampled := plan.SampledTraceOf(records[i].Headers)
		if !sampled || seen[parent] {
			continue
		}
		seen[parent] = true
		var end func(error)
		inSpan, _, end = w.cfg.Tracer.Start(ctx, plan.Step{
			Kind: plan.WriteStep, Parent: parent, App: w.cfg.App, Operator: w.Operator,
			Topic: w.partition.Topic, Partition: w.partition.Partition, Offset: records[i].Offset, Records: len(records),
		})
		defer func() { end(err) }()
	}
	return w.Target.Write(inSpan, batch)
}
