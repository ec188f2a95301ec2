package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// This file contains the methods that the task calls, which implement plan.Processor.

// Process implements plan.Processor.
func (i *Instance) Process(source int, records []plan.Record) (processed int, err error) {
	n := i.nodes.byID[i.part.Sources[source%len(i.sources)]]
	switch {
	case source >= len(i.sources):
		processed, err = redriver{i}.process(source-len(i.sources), records)
	case n.left > 0:
		processed, err = i.examineSource(i.Ctx, n, i.sources[source].process, records)
	default:
		processed, err = i.sources[source].process(records)
	}
	if n.Role == prop.Source {
		n.figures.In += uint64(processed)
	}
	return processed, err
}

// EventTime implements plan.Processor.
func (i *Instance) EventTime(source int, r *plan.Record) (int64, bool) {
	return i.sources[source].eventTime(r)
}

// Watermark implements plan.Processor.
func (i *Instance) Watermark(sink int) plan.Watermark {
	w := i.Time.written[sink].out
	if lag := i.Time.lags[sink]; lag != nil {
		w.Time = lag.At(w.Time)
	}
	return w
}

// Firm implements plan.Processor.
func (i *Instance) Firm(sink int) int64 {
	firm := i.Time.written[sink].firm
	if lag := i.Time.lags[sink]; lag != nil {
		return lag.At(firm)
	}
	return firm
}

// SkipIdle implements plan.Processor.
func (i *Instance) SkipIdle(idle func(source int) bool) bool { return i.Time.skipIdle(idle) }

// Punctuate implements plan.Processor.
func (i *Instance) Punctuate() error { return i.Timers.punctuate() }

// Flush implements plan.Processor.
func (i *Instance) Flush() error {
	i.Unflushed = 0
	err := i.Time.advance(i.Timers.noticeDue, Stateful.Flush)
	if err == nil {
		err = InOrder(i.afterFlush...)
	}
	endStreaks(i.nodes)
	i.Timers.reportUnfinished()
	return err
}

// Pending implements plan.Processor.
func (i *Instance) Pending() int { return i.Unflushed }

// Close implements plan.Processor. It updates the failure streaks, which carry over to the next instance.
func (i *Instance) Close() error {
	endStreaks(i.nodes)
	return nil
}

// Caches implements plan.Processor.
func (i *Instance) Caches(tell func(plan.CacheFigures)) {
	for _, cache := range statefulOf[interface{ Figures() plan.CacheFigures }](i.nodes.ordered...) {
		tell(cache.Figures())
	}
}

// Agents calls tell for each [plan.Agent].
func (i *Instance) Agents(tell func(plan.AgentFigures)) {
	for _, agent := range statefulOf[interface{ AgentFigures() plan.AgentFigures }](i.nodes.ordered...) {
		tell(agent.AgentFigures())
	}
}

// ReadBack implements plan.Processor.
func (i *Instance) ReadBack() { i.ReadsBack = true }

// Holding implements plan.Processor.
func (i *Instance) Holding() (stores []string, err error) {
	for _, n := range i.nodes.ordered {
		for _, s := range n.stateful {
			if h, ok := s.(Holder); ok {
				store, waits, err := h.Holding()
				if err != nil {
					return nil, err
				}
				if waits {
					stores = append(stores, store)
				}
			} else if openResults(n, s) != nil {
				stores = append(stores, n.Store.Name)
			}
		}
	}
	return stores, nil
}

// Due implements plan.Processor.
func (i *Instance) Due() int64 { return i.Time.due }
