package query

import (
	"context"
	"fmt"
	"iter"

	"github.com/leatlog/leat/internal/app/slicing"
	"github.com/leatlog/leat/internal/app/statekey"
)

// Rows yields the rows of a request to some partitions, in order. An error ends them.
func (q *Service) Rows(ctx context.Context, req Request, partitions []int32) iter.Seq2[Row, error] {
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
			if err == nil && !more || !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// windows is Rows for a store with slices. The process that asks reads all slices of the windows, and merges them. If the owners
// did that, they would have to begin again for each page.
func (q *Service) windows(ctx context.Context, s *slicing.Store, req Request, partitions []int32) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		from, _, _ := statekey.SplitWindowKey(req.From)
		to, key, _ := statekey.SplitWindowKey(req.To)
		if len(key) == 0 {
			to--
		}
		read, all := req, slicing.Query{Store: s}
		read.Reverse, read.Limit = false, PageRows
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
		if req.From = p.Next; !p.More {
			return into.Add(rows, p.Retained)
		}
	}
}
