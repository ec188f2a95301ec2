package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/status"
)

const (
	// maxEntities caps the number of entities shown per app, because the app's reports are untrusted.
	maxEntities = 100
	// latestEvents is the number of events shown on an entity's page. latestOffsets is how far back to look for them in
	// each partition.
	latestEvents, latestOffsets = 10, 64
)

// entityRow is an event-sourced entity in a table. Its rates count commands.
type entityRow struct {
	Entity   string  `json:"entity"`
	Commands float64 `json:"command_rate"`
	Rejected float64 `json:"rejection_rate"`
	Parked   int64   `json:"parked"`
	Bytes    int64   `json:"bytes"`
	Link     string  `json:"-"`
}

// findEntities returns the sorted names of the app's entities, from both the live graph and the plan.
func (a *app) findEntities() (names []string) {
	add := func(store, kind string) {
		if name, ok := entityinfo.History.Entity(store); ok && kind == state.Events.String() && plan.CheckNames(name) == nil {
			names = append(names, name)
		}
	}
	for _, s := range a.graph.Stores {
		add(s.Name, s.Kind)
	}
	for _, s := range orZero(a.plan).Stores {
		add(s.Name, s.Kind)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxEntities)]
}

// entityOfStore returns the entity to which a store belongs, or "".
func entityOfStore(entities []string, store string) string {
	if name, part := entityinfo.Split(store); slices.Contains(entityinfo.Stores, part) && slices.Contains(entities, name) {
		return name
	}
	return ""
}

func (a *app) entityRow(name string) entityRow {
	row := entityRow{Entity: name, Link: link("apps", a.App, "entities", name)}
	for _, d := range orZero(a.graph.Operator(name)).Decisions {
		if d.Kind != "command" {
			continue
		}
		row.Commands += d.Rate
		if d.Result == entityinfo.Rejected {
			row.Rejected += d.Rate
		}
	}
	for _, p := range a.assessment.Problems {
		if p.Kind == status.ParkedMessages && p.Subject == name && p.Rebuild == "" {
			row.Parked += p.Count
		}
	}
	for _, s := range a.graph.Stores {
		if entityOfStore([]string{name}, s.Name) != "" {
			row.Bytes += s.Bytes
		}
	}
	return row
}

func (a *app) entityRows() []entityRow {
	rows := []entityRow{}
	for _, name := range a.EntityNames {
		rows = append(rows, a.entityRow(name))
	}
	return rows
}

type entitiesData struct {
	appHead
	Problems []problem   `json:"problems"`
	Entities []entityRow `json:"entities"`
}

func entitiesPage(ctx context.Context, r *request, a *app) (any, error) {
	return entitiesData{a.appHead, a.problemsAt(link("apps", a.App, "entities"), true), a.entityRows()}, nil
}

type entityData struct {
	appHead
	entityRow
	Problems []problem `json:"problems"`
	Types    []typeRow `json:"types"`
	// Refusals counts every result except accepted messages and canceled timeouts, most frequent first.
	Refusals []status.DecisionRate `json:"refusals"`
	// ParkedKeys and CallingKeys list a limited number of keys, each with its first parked message or pending call.
	ParkedKeys  status.PendingList `json:"parked_keys"`
	CallingKeys status.PendingList `json:"calling_keys"`
	Latest      []status.Event     `json:"latest_events"`
}

// typeRow counts the messages of one type. Other counts the messages that were neither accepted nor rejected.
type typeRow struct {
	Kind         string  `json:"kind"`
	Type         string  `json:"type"`
	Rate         float64 `json:"rate"`
	RejectedRate float64 `json:"rejection_rate"`
	Accepted     uint64  `json:"accepted"`
	Rejected     uint64  `json:"rejected"`
	Other        uint64  `json:"other"`
}

// entity returns the app and entity named in the request path.
func (r *request) entity(ctx context.Context, load func(context.Context) (*app, error)) (a *app, name string, err error) {
	if a, err = load(ctx); err == nil && !slices.Contains(a.EntityNames, r.name("entity")) {
		err = a.lacks("entity", r.name("entity"))
	}
	return a, r.name("entity"), err
}

// checkEntities returns an error unless some entities can be the app's. Only their owner may write their events. Call it before
// you use an entity's topics.
func (s *session) checkEntities(ctx context.Context, a *app, entities ...string) error {
	ctx, err := s.withScope(ctx, a.App)
	for _, name := range entities {
		err = cmp.Or(err, client.CheckScope(ctx, client.OnTopics(kmsg.ACLOperationWrite, entityinfo.Events.Of(name))...))
	}
	return err
}

func entityPage(ctx context.Context, r *request) (any, error) {
	a, name, err := r.entity(ctx, r.app)
	if err != nil {
		return nil, err
	}
	d := entityData{appHead: a.appHead, entityRow: a.entityRow(name), Latest: []status.Event{}}
	d.Problems = a.problemsAt(d.Link, false)
	d.Types, d.Refusals = byType(orZero(a.graph.Operator(name)).Decisions)
	if a.Access != seeRecords {
		return d, nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.console.partTimeout)
	defer cancel()
	d.Latest, err = r.latestEvents(ctx, a, name)
	if err != nil {
		d.Problems = append(d.Problems, problem{Severity: warning, Title: "Some of the latest events are missing", Action: quoted(errorText(err)) + "."})
	}
	keys, err := r.askEntity(ctx, a, name, url.Values{})
	d.ParkedKeys = keys.Parked
	d.CallingKeys = keys.Calls
	if err != nil {
		d.Problems = append(d.Problems, problem{Severity: warning, Title: "Rates, parked messages and calls may be missing", Action: quoted(errorText(err)) + "."})
	}
	return d, nil
}

// byType totals the decisions by message type, with commands first. It also returns the decisions that were refusals.
func byType(decisions []status.DecisionRate) (types []typeRow, refusals []status.DecisionRate) {
	types = []typeRow{}
	refusals = []status.DecisionRate{}
	decisions = slices.SortedFunc(slices.Values(decisions), func(a, b status.DecisionRate) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Result, b.Result), cmp.Compare(a.Error, b.Error))
	})
	for i, d := range decisions {
		if i == 0 || d.Kind != decisions[i-1].Kind || d.Type != decisions[i-1].Type {
			types = append(types, typeRow{Kind: d.Kind, Type: d.Type})
		}
		row := &types[len(types)-1]
		row.Rate += d.Rate
		switch d.Result {
		case entityinfo.Accepted:
			row.Accepted += d.Messages
		case entityinfo.Rejected:
			row.Rejected += d.Messages
			row.RejectedRate += d.Rate
		default:
			row.Other += d.Messages
		}
		if d.Result != entityinfo.Accepted && d.Result != entityinfo.Cancelled {
			refusals = append(refusals, d)
		}
	}
	slices.SortStableFunc(refusals, func(a, b status.DecisionRate) int { return cmp.Compare(b.Messages, a.Messages) })
	return types, refusals
}

// latestEvents returns an entity's newest events across all keys. It may return partial results along with an error.
func (r *request) latestEvents(ctx context.Context, a *app, entity string) ([]status.Event, error) {
	events := []status.Event{}
	if err := r.checkEntities(ctx, a, entity); err != nil {
		return events, err
	}
	t, ranges, err := r.rangesOf(ctx, entityinfo.Events.Of(entity))
	for _, p := range ranges {
		p.From = max(p.From, p.To-latestOffsets)
		for p.From < p.To && err == nil {
			p.From, err = r.peek(ctx, p, func(record *record.Record) bool {
				events = slices.Insert(events, 0, status.ParseEvent(string(record.Key), record.Value))
				return true
			})
		}
		slices.SortStableFunc(events, func(a, b status.Event) int { return cmp.Compare(b.Time, a.Time) })
		events = events[:min(len(events), latestEvents)]
	}
	if err == nil && len(ranges) < len(t.Partitions) {
		err = errors.New("a partition has no leader")
	}
	return events, err
}

// askEntity sends an entity query to one process, which forwards it to the others as needed.
func (r *request) askEntity(ctx context.Context, a *app, name string, parameters url.Values) (answer status.EntityKey, err error) {
	p, found := a.processWith(entityinfo.History.Of(name))
	if !found {
		return answer, errNoProcess
	}
	parameters.Set("name", name)
	err = portError(r.ports.Get(ctx, p, status.EntityPath, parameters, &answer))
	answer.Events = answer.Events[:min(len(answer.Events), status.EventsPerPage)]
	for _, list := range []*status.PendingList{&answer.Timeouts, &answer.Calls, &answer.Parked} {
		list.First = list.First[:min(len(list.First), status.ListedPending)]
	}
	return answer, err
}

type keyData struct {
	App    string `json:"app"`
	Entity string `json:"entity"`
	Key    string `json:"key"`
	status.EntityKey
	// Older is the value of the "before" parameter for the next page of events, or 0 on the last page.
	Older int64 `json:"older,omitempty"`
	// Stopped is set if no process responded. EntityKey is then empty.
	Stopped bool `json:"-"`
}

func keyPage(ctx context.Context, r *request) (any, error) {
	a, name, err := r.entity(ctx, r.appWithRecords)
	if err != nil {
		return nil, err
	}
	d := keyData{App: a.App, Entity: name, Key: r.FormValue("key")}
	if d.Key == "" {
		return nil, invalid("the key is missing: enter one on the entity's page")
	}
	d.EntityKey, err = r.askEntity(ctx, a, name, url.Values{"key": {d.Key}, "before": {r.FormValue("before")}})
	d.Stopped = errors.Is(err, errNoProcess) && !wantsJSON(r.Request)
	if d.Stopped {
		return d, nil
	}
	slices.SortStableFunc(d.Timeouts.First, func(a, b status.Pending) int { return cmp.Compare(a.Due, b.Due) })
	if n := len(d.Events); n == status.EventsPerPage && d.Events[n-1].Version > 1 {
		d.Older = d.Events[n-1].Version
	}
	return d, err
}

// portError maps an error from a query port to the matching HTTP status.
func portError(err error) error {
	switch refused, _ := errors.AsType[*status.Error](err); orZero(refused).Reason {
	case "invalid":
		return invalid("%v", err)
	case "withheld":
		return statusError{http.StatusForbidden, refused.Message}
	}
	return err
}
