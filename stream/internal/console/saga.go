package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// askedKeys limits how many of a saga's keys the console looks up in the app.
const askedKeys = 20

type sagaData struct {
	appHead
	Correlation string     `json:"correlation"`
	Steps       []sagaStep `json:"steps"`
	// Waiting lists the pending timeouts, calls and parked messages that carry the correlation ID.
	Waiting []waitingRow `json:"waiting"`
	// Complete is set if the search read every record in the entities' topics. Records is the number it read. An
	// incomplete search covered the time between From and To, where 0 means that it reached that end of the topics. Gaps
	// describes anything else that is missing.
	Complete bool     `json:"complete"`
	Records  int      `json:"records"`
	From     int64    `json:"from_ms,omitempty"`
	To       int64    `json:"to_ms,omitempty"`
	Gaps     []string `json:"gaps,omitempty"`
	// CommandsDeleted is set if the cluster has deleted old commands, leaving only their events.
	CommandsDeleted bool   `json:"commands_deleted"`
	Mistake         string `json:"-"`
}

// sagaStep is a message sent to an entity key, together with its outcome and events.
type sagaStep struct {
	Entity string `json:"entity"`
	Key    string `json:"key"`
	Time   int64  `json:"time_ms"`
	// Message is the message that caused the step. If the search found only its events, just the IDs are filled in. Kind
	// is then "timeout" if the search covered all messages, because only timeouts leave no record. Otherwise Kind is
	// empty.
	Message status.Message `json:"message"`
	// Copies is the number of times that the message was written, including retries.
	Copies int `json:"copies"`
	// Outcome is nil if it is not known.
	Outcome *status.Outcome `json:"outcome"`
	Parked  bool            `json:"parked"`
	Events  []status.Event  `json:"events"`

	depth int // length of the causal chain leading to this step
}

type waitingRow struct {
	Entity string `json:"entity"`
	// State is "timeout", "call" or "parked".
	State string `json:"state"`
	status.Pending
}

// After returns the time from the saga's first step to s.
func (d sagaData) After(s sagaStep) string { return duration(s.Time - d.Steps[0].Time) }

// Keys returns the number of distinct keys involved in the saga.
func (d sagaData) Keys() int { return len(placesOf(d.Steps)) }

func placesOf(steps []sagaStep) (places []place) {
	for _, s := range steps {
		if at := (place{s.Entity, s.Key}); !slices.Contains(places, at) {
			places = append(places, at)
		}
	}
	return places
}

func sagaPage(ctx context.Context, r *request) (any, error) {
	r.final = true
	a, err := r.appWithRecords(ctx)
	if err != nil {
		return nil, err
	}
	d := sagaData{appHead: a.appHead, Correlation: r.FormValue("correlation"), Waiting: []waitingRow{}}
	s, err := r.searchSaga(ctx, a, d.Correlation, r.FormValue("around"))
	if err != nil {
		d.Mistake, err = r.mistake(err)
		return d, err
	}
	d.From, d.To = s.span()
	d.Records = s.records
	d.Gaps = s.gaps
	d.CommandsDeleted = s.deleted
	d.Complete = d.From == 0 && d.To == 0 && len(d.Gaps) == 0
	d.Steps = stepsOf(s.messages, s.events, d.Complete && !d.CommandsDeleted)
	ctx, cancel := context.WithTimeout(ctx, r.console.partTimeout)
	defer cancel()
	if err := d.askKeys(ctx, r, a); err != nil {
		d.Gaps = append(d.Gaps, "some timeouts, calls, parked messages and rejections may be missing: "+errorText(err))
	}
	return d, nil
}

func (r *request) searchSaga(ctx context.Context, a *app, correlation, around string) (*sagaSearch, error) {
	s := &sagaSearch{session: r.session, correlation: correlation, around: time.Now().UnixMilli()}
	switch at, err := parseTarget(around); {
	case len(a.EntityNames) == 0:
		return nil, notFound("app %q has no event-sourced entities", a.App)
	case correlation == "":
		return nil, invalid("enter a correlation ID, or follow the Saga link next to an event on a key's page")
	case around == "":
	case err != nil || at.Kind != inspect.ToTime || at.N <= 0:
		return nil, invalid("invalid time %q: use a time such as `2026-01-31 15:04:05` (UTC), or a duration such as `15m` for 15 minutes ago", around)
	default:
		s.around = at.N
	}
	if err := r.checkEntities(ctx, a, a.EntityNames...); err != nil {
		return nil, err
	}
	for _, entity := range a.EntityNames {
		if err := cmp.Or(s.open(ctx, entity, entityinfo.Commands), s.open(ctx, entity, entityinfo.Events)); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, r.console.searchLimits.time)
	defer cancel()
	return s, s.run(ctx)
}

// stepsOf matches events to the messages that caused them, and returns the steps in chronological order. allMessages
// means that the search missed no messages. In that case, an event with a generated command ID but no message must
// have been caused by a timeout, since timeouts leave no message record.
func stepsOf(messages []foundMessage, events []foundEvent, allMessages bool) []sagaStep {
	type identity struct {
		place
		id string
	}
	steps := []sagaStep{}
	index := map[identity]int{}
	step := func(at place, time int64, m status.Message) *sagaStep {
		i, found := index[identity{at, m.ID}]
		if !found {
			i = len(steps)
			steps = append(steps, sagaStep{Entity: at.entity, Key: at.key, Time: time, Message: m, Events: []status.Event{}})
			index[identity{at, m.ID}] = i
		}
		return &steps[i]
	}
	slices.SortStableFunc(messages, func(a, b foundMessage) int { return cmp.Compare(a.time, b.time) })
	for _, m := range messages {
		step(m.place, m.time, m.Message).Copies++
	}
	slices.SortStableFunc(events, func(a, b foundEvent) int { return cmp.Compare(a.Version, b.Version) })
	for _, e := range events {
		m := status.Message{ID: e.Command, Cause: e.Cause}
		if allMessages && strings.HasPrefix(m.ID, entityinfo.OwnIDPrefix) {
			m.Kind = "timeout"
		}
		s := step(e.place, e.Time, m)
		s.Events = append(s.Events, e.Event)
		s.Outcome = &status.Outcome{Result: entityinfo.Accepted}
	}
	byID := map[string]int{}
	for i, s := range steps {
		byID[s.Message.ID] = i
		if command, found := index[identity{place{s.Message.Entity, s.Message.Key}, s.Message.Cause}]; found && s.Message.Kind == "outcome" {
			steps[command].Outcome = s.Message.Outcome
		}
	}
	for i := range steps { // the depth limit guards against cycles
		for cause, found := byID[steps[i].Message.Cause]; found && steps[i].depth < len(steps); cause, found = byID[steps[cause].Message.Cause] {
			steps[i].depth++
		}
	}
	slices.SortStableFunc(steps, func(a, b sagaStep) int { return cmp.Or(cmp.Compare(a.Time, b.Time), a.depth-b.depth) })
	return steps
}

// askKeys adds the information that exists only in the app's stores: pending work, and the outcomes of steps that
// produced no events.
func (d *sagaData) askKeys(ctx context.Context, r *request, a *app) (err error) {
	places := placesOf(d.Steps)
	if len(places) > askedKeys {
		places = places[:askedKeys]
		err = fmt.Errorf("the console asks the app only about the first %d keys", askedKeys)
	}
	for _, at := range places {
		var open []*sagaStep
		parameters := url.Values{"key": {at.key}, "before": {"1"}}
		for i := range d.Steps {
			if s := &d.Steps[i]; s.Outcome == nil && at == (place{s.Entity, s.Key}) {
				open = append(open, s)
				if len(open) <= status.ListedOutcomes {
					parameters.Add("id", s.Message.ID)
				}
			}
		}
		if at.key == "" || strings.Contains(at.key, entityinfo.KeySeparator) { // entities refuse such keys, so there is nothing to look up
			continue
		}
		key, failure := r.askEntity(ctx, a, at.entity, parameters)
		if failure != nil {
			return failure
		}
		if len(open) > status.ListedOutcomes || key.Parked.More || key.Calls.More || key.Timeouts.More {
			err = cmp.Or(err, fmt.Errorf("key %q of %s has too many to list", at.key, at.entity))
		}
		for _, s := range open {
			if outcome, found := key.Outcomes[s.Message.ID]; found {
				s.Outcome = &outcome
			}
			s.Parked = slices.ContainsFunc(key.Parked.First, func(p status.Pending) bool { return p.Message.ID == s.Message.ID })
		}
		d.addWaiting(at.entity, "parked", key.Parked)
		d.addWaiting(at.entity, "call", key.Calls)
		d.addWaiting(at.entity, "timeout", key.Timeouts)
	}
	return err
}

func (d *sagaData) addWaiting(entity, state string, list status.PendingList) {
	for _, p := range list.First {
		if p.Message.Correlation == d.Correlation {
			d.Waiting = append(d.Waiting, waitingRow{entity, state, p})
		}
	}
}
