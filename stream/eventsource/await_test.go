package eventsource_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestAwait(t *testing.T) {
	c := newCluster(t)
	entity := newAccounts(Account.Deposited)
	_, stop := c.start(entity)
	accounts := c.client(entity, nil)
	c.send(accounts, "ann", Deposit{1})

	var waiting sync.WaitGroup
	began, moved := make(chan struct{}), make(chan struct{})
	waiting.Go(func() {
		a, version, err := accounts.Await(c.ctx, "ann", func(a Account) bool {
			if a.Balance == 1 { // the awaited state is replaced before the next check
				close(began)
				<-moved
			}
			return a.Balance == 3
		})
		if a.Balance != 3 || version != 2 || err != nil {
			t.Errorf("got %v at version %d: %v", a, version, err)
		}
	})
	waiting.Go(func() {
		if _, version, err := accounts.Await(c.ctx, "ann", func(a Account) bool { return a.Balance == 10 }); version != 4 || err != nil {
			t.Errorf("across a restart: version %d: %v", version, err)
		}
	})
	<-began
	c.send(accounts, "ann", Deposit{2})
	c.send(accounts, "ann", Deposit{2})
	close(moved)
	stop()
	c.start(entity)
	c.send(accounts, "ann", Deposit{5})
	waiting.Wait()

	ctx, cancel := context.WithCancel(c.ctx)
	if a, _, err := accounts.Await(ctx, "ann", func(Account) bool { cancel(); return false }); a.Balance != 10 || !errors.Is(err, context.Canceled) {
		t.Errorf("after the end of the context: got %v, %v", a, err)
	}
	for want, reached := range map[int]bool{http.StatusOK: true, http.StatusAccepted: false} {
		ctx, cancel := context.WithCancel(c.ctx)
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(ctx, "GET", "/", nil)
		r.SetPathValue("key", "ann")
		accounts.AwaitHandler(func(Account) bool { cancel(); return reached }).ServeHTTP(w, r)
		if w.Code != want || w.Header().Get("ETag") != `"4"` {
			t.Errorf("got %d %s, want %d", w.Code, w.Body, want)
		}
	}
}

func TestRefusalWithoutAFunctionIsReported(t *testing.T) {
	names := eventsource.NewClaims("names")
	users := eventsource.New[int]("users").Sends[eventsource.Claim](names).Command(func(_ int, d *eventsource.Decision, c Misbehave) error {
		d.Send(c.How, eventsource.Claim{For: d.Key})
		return nil
	})
	top := topology.New()
	eventsource.Add(top, names, users)
	d := streamtest.New(t, top)
	for i, step := range []struct {
		user, name string
		reported   int
	}{{"u1", "ada", 0}, {"u1", "ada", 0}, {"u2", "ada", 1}, {"u2", "", 2}, {"u2", "bob", 2}} {
		d.Input(users.Commands()).Send(step.user, eventsource.Command{ID: string(rune('a' + i)), Data: Misbehave{step.name}}, d.Now())
		if got := d.Dropped("users", "error"); got != step.reported {
			t.Errorf("after %+v, %d refusals are reported", step, got)
		}
	}
	if events := d.Output(names.Events()).Read(); len(events) != 2 {
		t.Errorf("the events are %v", events)
	}
}

func TestClaims(t *testing.T) {
	eventsource.Given(t, eventsource.NewClaims("names")).
		When(eventsource.Claim{For: "a"}).Then(eventsource.Claimed{For: "a"}).
		When(eventsource.Claim{For: "a"}).Then().
		When(eventsource.Claim{For: "b"}).ThenRejected(eventsource.ErrTaken).
		When(eventsource.Release{For: "b"}).Then().
		When(eventsource.Release{For: "a"}).Then(eventsource.Released{For: "a"}).
		When(eventsource.Claim{}).ThenRejected(errors.New("the key in For is empty")).
		When(eventsource.Claim{For: "b"}).Then(eventsource.Claimed{For: "b"})
}

func TestHandlersStopWaitingWhenTheirServerShutsDown(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	accounts, _ := c.start(newAccounts(Account.Deposited))
	c.send(accounts, "ann", Deposit{1})
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	shutDown := make(chan error, 1)
	mux.Handle("/events/{key}", accounts.EventsHandler())
	mux.Handle("/await/{key}", accounts.AwaitHandler(func(Account) bool {
		go func() {
			ctx, cancel := context.WithTimeout(c.ctx, 25*time.Second) // less than the handler's own limit
			defer cancel()
			shutDown <- server.Config.Shutdown(ctx)
		}()
		return false
	}))

	events, err := server.Client().Get(server.URL + "/events/ann")
	c.must(err)
	defer events.Body.Close()
	awaited, err := server.Client().Get(server.URL + "/await/ann")
	c.must(err)
	defer awaited.Body.Close()
	c.must(<-shutDown)
	if text, err := io.ReadAll(events.Body); err != nil || strings.Contains(string(text), "failure") || awaited.StatusCode != http.StatusAccepted {
		t.Errorf("the stream has ended with %q (%v), and the wait with %s", text, err, awaited.Status)
	}
}
