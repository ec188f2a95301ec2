package query

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// entityReader reads the stores of an event-sourced entity, in whichever processes have them.
type entityReader struct {
	*Service
	name string
	sub  *plan.SubTopology
}

// entity returns a [status.EntityKey].
func (q *Service) entity(ctx context.Context, parameters url.Values) (any, error) {
	out := &status.EntityKey{}
	e := entityReader{Service: q, name: parameters.Get("name")}
	key := parameters.Get("key")
	if history := q.stores[entityinfo.History.Of(e.name)]; history.spec.Kind == state.Events {
		e.sub = &q.cfg.Plan.SubTopologies[history.sub]
	}
	before, err := strconv.ParseInt(cmp.Or(parameters.Get("before"), strconv.FormatInt(math.MaxInt64, 10)), 10, 64)
	switch {
	case e.sub == nil:
		return out, fmt.Errorf("%w: the app has no entity %q", ErrNoStore, e.name)
	case err != nil || before < 1:
		return out, fmt.Errorf("%w: before is %q: use a version", errParameter, parameters.Get("before"))
	case strings.Contains(key, entityinfo.KeySeparator):
		return out, fmt.Errorf("%w: the key of an entity cannot contain a tab", errParameter)
	case len(parameters["id"]) > status.ListedOutcomes:
		return out, fmt.Errorf("%w: ask for at most %d ids", errParameter, status.ListedOutcomes)
	case key == "":
		out.Parked, err = e.keysWith(ctx, entityinfo.ParkedRow)
		if err == nil {
			out.Calls, err = e.keysWith(ctx, entityinfo.CallRow)
		}
		return out, err
	}
	partition := client.PartitionOf([]byte(key), q.counts[e.sub.ID])
	return out, cmp.Or(
		e.readEvents(ctx, partition, key, before, out), e.readState(ctx, partition, key, out),
		e.readPending(ctx, partition, key, out), e.readOutcomes(ctx, partition, key, parameters["id"], out),
	)
}

// rows returns up to req.Limit rows from one of the entity's stores.
func (e entityReader) rows(ctx context.Context, store entityinfo.Part, partition int32, req Request) (rows []Row, err error) {
	req.Store = store.Of(e.name)
	req.Task = plan.TaskID{SubTopology: e.sub.ID, Partition: partition}
	for readers := []*Reader{e.Reader(req)}; len(rows) < req.Limit; {
		row, found, err := NextRow(ctx, readers, req.Reverse)
		if err != nil || !found {
			return rows, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func (e entityReader) readEvents(ctx context.Context, partition int32, key string, before int64, out *status.EntityKey) error {
	read := func(before int64, limit int) (events []status.Event, err error) {
		from := statekey.VersionKey(nil, []byte(key), 0)
		to := statekey.VersionKey(nil, []byte(key), before)
		rows, err := e.rows(ctx, entityinfo.History, partition, Request{From: from, To: to, Reverse: true, Limit: limit})
		for _, row := range rows {
			event := status.ParseEvent(key, row.Value)
			_, event.Version, _ = statekey.SplitVersionKey(nil, row.Key)
			events = append(events, event)
		}
		return events, err
	}
	last, err := read(math.MaxInt64, 1)
	if len(last) > 0 {
		out.Version = last[0].Version
		out.Events, err = read(min(before-1, out.Version)+1, status.EventsPerPage)
	}
	return err
}

func (e entityReader) readState(ctx context.Context, partition int32, key string, out *status.EntityKey) error {
	rows, err := e.rows(ctx, entityinfo.States, partition, onlyRow(key))
	if len(rows) == 0 || len(rows[0].Value) < statekey.TimestampSize {
		return err
	}
	value := rows[0].Value[statekey.TimestampSize:]
	rows, err = e.rows(ctx, entityinfo.Pending, partition, onlyRow(entityinfo.EpochKey))
	if err != nil || len(rows) == 0 {
		return err
	}
	var current entityinfo.Epoch
	var stored entityinfo.Snapshot
	if err := cmp.Or(json.Unmarshal(rows[0].Value, &current), json.Unmarshal(value, &stored)); err != nil {
		return err
	}
	format := e.sub.RowFormat(entityinfo.States.Of(e.name))
	// Show the state only if the entity would use it: it must be from the current epoch, and the current code must have
	// computed it. The serde decodes any other code's snapshot as empty, so look for the stored model in the decoded text.
	if stored.Epoch == current.Number && format.Value != nil && strings.Contains(format.Value(value), strconv.Quote(stored.Model)) {
		out.State = status.ShownState(stored.State)
		out.StateVersion = stored.Version
	}
	return nil
}

func onlyRow(key string) Request {
	return Request{From: []byte(key), To: []byte(key + "\x00"), Limit: 1}
}

func (e entityReader) readPending(ctx context.Context, partition int32, key string, out *status.EntityKey) error {
	for kind, list := range map[string]*status.PendingList{entityinfo.TimeoutRow: &out.Timeouts, entityinfo.CallRow: &out.Calls, entityinfo.ParkedRow: &out.Parked} {
		from, to := entityinfo.RowsUnder(kind, key)
		rows, err := e.rows(ctx, entityinfo.Pending, partition, Request{From: from, To: to, Limit: status.ListedPending + 1})
		if err != nil {
			return err
		}
		for _, row := range rows[:min(len(rows), status.ListedPending)] {
			list.First = append(list.First, status.ParsePending(key, row.Value))
		}
		list.More = len(rows) > status.ListedPending
	}
	return nil
}

func (e entityReader) readOutcomes(ctx context.Context, partition int32, key string, ids []string, out *status.EntityKey) error {
	out.Outcomes = map[string]status.Outcome{}
	for _, id := range ids {
		rows, err := e.rows(ctx, entityinfo.Outcomes, partition, Request{
			From: statekey.WindowKey(nil, 0, nil), To: statekey.WindowKey(nil, math.MaxInt64, nil), Reverse: true,
			OneKey: true, Key: entityinfo.AppendOutcomeKey(nil, key, id), Limit: 1,
		})
		if err != nil {
			return err
		}
		for _, row := range rows {
			if o := status.ParseOutcome(row.Value); o != nil {
				out.Outcomes[id] = *o
			}
		}
	}
	return nil
}

// keysWith lists up to status.ListedPending keys that have pending rows of the given kind. It returns only each key's
// first row, because one key can have thousands.
func (e entityReader) keysWith(ctx context.Context, kind string) (list status.PendingList, err error) {
	for partition := range e.counts[e.sub.ID] {
		for from, to := entityinfo.RowsUnder(kind); ; {
			rows, err := e.rows(ctx, entityinfo.Pending, partition, Request{From: from, To: to, Limit: 1})
			list.More = len(rows) > 0 && len(list.First) == status.ListedPending
			if err != nil || list.More {
				return list, err
			} else if len(rows) == 0 {
				break
			}
			_, key, _ := entityinfo.SplitPendingKey(rows[0].Key)
			list.First = append(list.First, status.ParsePending(key, rows[0].Value))
			_, from = entityinfo.RowsUnder(kind, key)
		}
	}
	return list, nil
}
