package query

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/status"
)

const (
	// browseRows is the number of rows on a page of the console.
	browseRows = 50
	// browseBudget is the maximum number of rows scanned for one page, however few of them match.
	browseBudget = 100_000
)

var errParameter = errors.New("invalid parameter")

// browsing is a console request for a store's rows as text. It searches all partitions, even for a single key, so it
// works with any partitioner.
type browsing struct {
	sub      *plan.SubTopology
	spec     state.Spec
	format   *plan.RowFormat
	calendar *plan.Calendar
	// slices is set if the store's rows are time slices. They are shown unmerged, because a page of windows would require
	// reading all of them.
	slices  *slicing.Store
	request Request
	// key is the encoded key to look up, or nil for all keys. prefix filters keys by their text form.
	key    []byte
	prefix string
	// from and to select an inclusive range of event time, in Unix milliseconds.
	from, to int64
	// cursor identifies the row at which this page starts. It is nil for the first page.
	cursor *Row
}

// store returns a page of [status.Rows], collected from the processes that own the store's partitions.
func (q *Service) store(ctx context.Context, parameters url.Values) (any, error) {
	b, err := q.newBrowsing(parameters)
	if err != nil {
		return nil, err
	}
	return b.read(ctx, q)
}

func (q *Service) newBrowsing(parameters url.Values) (*browsing, error) {
	name := parameters.Get("name")
	store, exists := q.stores[name]
	if !exists {
		return nil, fmt.Errorf("%w: %q", ErrNoStore, name)
	}
	sub := &q.cfg.Plan.SubTopologies[store.sub]
	b := &browsing{sub: sub, spec: store.spec, format: sub.RowFormat(name), prefix: parameters.Get("prefix"), to: math.MaxInt64 - 1}
	b.slices = slicing.Of(sub, name)
	if store.windows != nil {
		b.calendar = store.windows.Calendar
	}
	if err := b.parse(parameters); err != nil {
		return nil, fmt.Errorf("%w: %w", errParameter, err)
	}
	b.narrow()
	return b, nil
}

func (b *browsing) parse(parameters url.Values) (err error) {
	for name, limit := range map[string]*int64{"from": &b.from, "to": &b.to} {
		if text := parameters.Get(name); text != "" {
			*limit, err = strconv.ParseInt(text, 10, 63)
			if err != nil || *limit < 0 {
				return fmt.Errorf("%s is %q: use milliseconds since 1970", name, text)
			}
		}
	}
	if text := parameters.Get("cursor"); text != "" {
		raw, err := hex.DecodeString(text)
		if err != nil || len(raw) < 4 {
			return fmt.Errorf("cursor is %q: use the previous page's \"next\" field", text)
		}
		b.cursor = &Row{Partition: int32(binary.BigEndian.Uint32(raw)), Key: raw[4:]}
	}
	if text := parameters.Get("key"); text != "" {
		b.key, err = b.format.ParseKey(text)
	}
	return err
}

// narrow sets the request to a range that contains all matching rows.
func (b *browsing) narrow() {
	req := Request{Store: b.spec.Name, Limit: PageRows, LatestStart: b.to}
	switch kind := b.spec.Kind; {
	case kind.Expires(): // the latest windows first
		req.Reverse = true
		req.OneKey = b.key != nil
		req.Key = b.key
		req.From = statekey.WindowKey(nil, max(0, b.from-b.spec.WindowSize.Milliseconds()), nil)
		req.To = statekey.WindowKey(nil, b.to+1, nil)
		if b.slices != nil {
			req.From, req.To = b.slices.Range(b.from, b.to)
		}
		if kind == state.Session {
			req.To = statekey.WindowKey(nil, math.MaxInt64, nil)
		}
	case b.key != nil && kind == state.Versioned:
		req.From = statekey.VersionKey(nil, b.key, b.from)
		req.To = statekey.VersionKey(nil, b.key, b.to+1)
	case b.key != nil && kind == state.Events:
		req.From = statekey.VersionKey(nil, b.key, 0)
		req.To = statekey.VersionKey(nil, b.key, math.MaxInt64)
	case b.key != nil:
		req.From = b.key
		req.To = append(slices.Clip(b.key), 0)
	case b.prefix != "" && b.spec.KeyFormat == "string":
		req.From = []byte(b.prefix)
		req.To = statekey.PrefixEnd([]byte(b.prefix))
	}
	b.request = req
}

// requestOf returns the request for a partition. Rows with the same key come in the order of their partitions.
func (b *browsing) requestOf(partition int32) Request {
	req := b.request
	req.Task = plan.TaskID{SubTopology: b.sub.ID, Partition: partition}
	if b.cursor == nil {
		return req
	}
	limit := b.cursor.Key
	if shown := partition < b.cursor.Partition; shown != req.Reverse {
		limit = append(slices.Clip(limit), 0)
	}
	req.continueAt(limit)
	return req
}

func (b *browsing) read(ctx context.Context, q *Service) (status.Rows, error) {
	out := status.Rows{Rows: []status.Row{}, Slices: b.slices != nil}
	if b.from > b.to {
		return out, nil
	}
	var readers []*Reader
	for p := range q.counts[b.sub.ID] {
		readers = append(readers, q.Reader(b.requestOf(p)))
	}
	for seen := 0; ; seen++ {
		r, more, err := NextRow(ctx, readers, b.request.Reverse)
		if err != nil || !more {
			return out, err
		}
		if len(out.Rows) == browseRows || seen == browseBudget {
			out.Next = fmt.Sprintf("%08x%x", r.Partition, r.Key)
			return out, nil
		}
		if shown, matches := b.show(r); matches {
			out.Rows = append(out.Rows, shown)
		}
	}
}

// show returns a row as text, and reports whether it matches the request.
func (b *browsing) show(r Row) (out status.Row, matches bool) {
	key := r.Key
	value := r.Value
	valid := true
	if b.format.Value != nil && b.spec.Kind != state.Versioned && len(value) >= statekey.TimestampSize {
		out.Timestamp = new(int64(binary.BigEndian.Uint64(value)))
		value = value[statekey.TimestampSize:]
	}
	// The row covers the times from first to last.
	first, last := *cmp.Or(out.Timestamp, &b.from), *cmp.Or(out.Timestamp, &b.to)
	removed := false
	switch b.spec.Kind {
	case state.Window:
		first, key, valid = statekey.SplitWindowKey(key)
		end := first + b.spec.WindowSize.Milliseconds()
		if b.calendar != nil {
			end = b.calendar.Window(first).End
		} else if b.slices != nil {
			_, first, key, valid = slicing.SplitKey(r.Key)
			end = first + slicing.Step(b.slices.Windows)
		}
		out.WindowStart = &first
		out.WindowEnd = &end
		last = end - 1
	case state.Session:
		first, last, key, valid = statekey.SplitSessionKey(key)
		out.WindowStart = &first
		out.WindowEnd = &last
	case state.Versioned:
		key, first, valid = statekey.SplitVersionKey(nil, key)
		removed = !bytes.HasPrefix(value, []byte{statekey.ValueVersion})
		out.Timestamp = &first
		last = first
		value = value[min(1, len(value)):]
	case state.Events:
		var event struct{ Time time.Time }
		key, out.Version, valid = statekey.SplitVersionKey(nil, key)
		if json.Unmarshal(value, &event) == nil {
			first, last = event.Time.UnixMilli(), event.Time.UnixMilli()
			out.Timestamp = &first
		}
	}
	if !valid || last < b.from || first > b.to {
		return out, false
	}
	out.Key = b.format.Key(key)
	out.Partition = r.Partition
	switch {
	case !strings.HasPrefix(out.Key, b.prefix):
		return out, false
	case removed:
	case b.format.Value == nil:
		out.Value = new(plan.Text(value))
	default:
		out.Value = new(b.format.Value(value))
	}
	return out, true
}
