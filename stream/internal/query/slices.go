package query

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// Rows yields the matching rows from the given partitions, in order. It stops after an error.
func (q *Service) Rows(ctx context.Context, req Request, partitions []int32) iter.Seq2[Row, error] {
	rows := q.allRows(ctx, req, partitions)
	began, added := q.cfg.Startup.Deployment().Began[req.Store]
	if !added {
		return rows
	}
	// The store was added by a deploy, so its earliest windows missed some records. Hide those windows. See deploy.Entry.
	operators := q.cfg.Plan.SubTopologies[req.Task.SubTopology].Operators
	windows := operators[slices.IndexFunc(operators, func(o plan.Operator) bool { return o.Store == req.Store })].Windows
	return func(yield func(Row, error) bool) {
		for r, err := range rows {
			start, _, _ := statekey.SplitWindowKey(r.Key)
			if q.stores[req.Store].spec.Kind == state.Session {
				start, _, _, _ = statekey.SplitSessionKey(r.Key)
			}
			if (err != nil || start > windows.PartialUntil(began)) && !yield(r, err) {
				return
			}
		}
	}
}

func (q *Service) allRows(ctx context.Context, req Request, partitions []int32) iter.Seq2[Row, error] {
	if s := slicing.Of(&q.cfg.Plan.SubTopologies[req.Task.SubTopology], req.Store); s != nil {
		return q.windows(ctx, s, req, partitions)
	}
	return func(yield func(Row, error) bool) {
		var readers []*Reader
		for _, req.Task.Partition = range partitions {
			readers = append(readers, q.Reader(req))
		}
		for {
			r, more, err := NextRow(ctx, readers, req.Reverse)
			if err != nil {
				yield(r, err)
				return
			}
			if !more || !yield(r, nil) {
				return
			}
		}
	}
}

// windows yields the windows of a store that holds time slices. It fetches all the slices and merges them locally. If
// the owners did the merging, they would have to start over for every page.
func (q *Service) windows(ctx context.Context, s *slicing.Store, req Request, partitions []int32) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		from, _, _ := statekey.SplitWindowKey(req.From)
		to, key, _ := statekey.SplitWindowKey(req.To)
		if len(key) == 0 {
			to--
		}
		read := req
		all := slicing.Query{Store: s}
		read.Reverse = false
		read.Limit = PageRows
		read.From, read.To = s.Range(from, to)
		for _, read.Task.Partition = range partitions {
			if err := q.readSlices(ctx, read, &all); err != nil {
				yield(Row{}, err)
				return
			}
		}
		for r, err := range all.Between(from, to, req.Reverse) {
			if err != nil {
				err = fmt.Errorf("stream: merge the slices of a window of store %q: %w", req.Store, err)
			}
			if !yield(Row{Key: r.Key, Value: r.Value}, err) {
				return
			}
		}
	}
}

func (q *Service) readSlices(ctx context.Context, req Request, into *slicing.Query) error {
	var rows []slicing.Row
	for {
		p, err := q.Page(ctx, req)
		if err != nil {
			return err
		}
		for _, r := range p.Rows {
			rows = append(rows, slicing.Row{Key: r.Key, Value: r.Value})
		}
		req.From = p.Next
		if !p.More {
			return into.Add(rows, p.Retained)
		}
	}
}
