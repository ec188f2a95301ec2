package eventsource_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
)

func TestMetadataReachesEveryEvent(t *testing.T) {
	s := newScript(t)
	s.send("ann", "a", Deposit{5000})
	s.send("bob", "a", Deposit{1})
	first := s.events["accounts"].Read()
	if a, b := first[0].Value.Metadata[eventsource.Correlation], first[1].Value.Metadata[eventsource.Correlation]; a == "" || a == b {
		t.Errorf("two unrelated commands with the same id have the correlations %q and %q", a, b)
	}
	s.events["audit"].Read()

	// The metadata travels through a command, its outcome, a timeout, a second command and outcome, and a reaction.
	start := eventsource.Command{ID: "start", Metadata: eventsource.Metadata{"user": "u-1"}, Data: Start{"ann", "bob", 2000}}
	s.Input(s.transfers.Commands()).Send("t-1", start, s.Now())
	s.Advance(time.Minute)
	var want eventsource.Metadata
	for entity, count := range map[string]int{"transfers": 3, "accounts": 2, "audit": 1} {
		events := s.events[entity].Read()
		if len(events) != count {
			t.Fatalf("%s has the events %v", entity, events)
		}
		for _, r := range events {
			if want == nil {
				want = eventsource.Metadata{"user": "u-1", eventsource.Correlation: r.Value.Metadata[eventsource.Correlation]}
			}
			if !maps.Equal(r.Value.Metadata, want) {
				t.Errorf("%s of %s has %v, want %v", r.Value.Type, entity, r.Value.Metadata, want)
			}
		}
	}
}

func TestMetadataOfCallers(t *testing.T) {
	c := newCluster(t)
	accounts, _ := c.start(newAccounts(Account.Deposited))
	mux := http.NewServeMux()
	mux.Handle("POST /{key}", accounts.Handler[Deposit]())
	r := httptest.NewRequestWithContext(eventsource.WithMetadata(c.ctx, "user", "u-1"), "POST", "/ann", strings.NewReader(`{"Amount":5}`))
	r.Header = http.Header{"Idempotency-Key": {"a"}, "Traceparent": {"00-1-2-01"}, "X-Correlation-Id": {"visit-9"}, "User": {"root"}}
	mux.ServeHTTP(httptest.NewRecorder(), r)

	retry := c.send(accounts, "ann", Deposit{5}, eventsource.ID("a"), eventsource.Meta("traceparent", "00-3-4-01"))
	want := eventsource.Metadata{"user": "u-1", "traceparent": "00-1-2-01", "correlation": "visit-9"}
	if retry.Version != 1 || !maps.Equal(retry.Events[0].Metadata, want) {
		t.Errorf("a retry with other metadata gets %+v", retry)
	}

	var many []eventsource.SendOption
	for i := range 33 {
		many = append(many, eventsource.Meta(fmt.Sprint(i), ""))
	}
	for _, options := range [][]eventsource.SendOption{
		many, {eventsource.Meta("a", strings.Repeat("x", 4<<10))}, {eventsource.Meta("a", "\xff")}, {eventsource.Meta(eventsource.Correlation, "\n")},
	} {
		if _, err := accounts.Send(c.ctx, "ann", Deposit{1}, options...); !errors.Is(err, eventsource.ErrInvalid) {
			t.Errorf("the error is %v", err)
		}
	}
	c.send(accounts, "ann", Deposit{1}, many[:32]...) // the correlation that it gets does not count
}
