package sinks

import (
	"context"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// writeTraced passes a batch to the target.
//
// A batch has the records of many traces, and a span can belong to only one. With links instead, no trace would show when its row was
// stored. So each trace gets a span of its own for the whole write. The target gets the context of the last one.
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
		inSpan, _, end = w.cfg.Tracer.Start(ctx, report.Step{
			Kind: report.WriteStep, Parent: parent, App: w.cfg.App, Operator: w.Operator,
			Topic: w.partition.Topic, Partition: w.partition.Partition, Offset: records[i].Offset, Records: len(records),
		})
		defer func() { end(err) }()
	}
	return w.Target.Write(inSpan, batch)
}
