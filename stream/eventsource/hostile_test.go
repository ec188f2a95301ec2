package eventsource_test

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This file tests unusual values and hostile callers.

// scriptOf runs entities without a broker. The first one must be named "accounts".
func scriptOf(t *testing.T, entities ...eventsource.AnyEntity) *script {
	top := topology.New()
	eventsource.Add(top, entities...)
	d := streamtest.New(t, top)
	return &script{Driver: d, t: t, replies: d.Output(topology.NewTopic("accounts-replies", serde.String, serde.String))}
}

// sendRaw sends JSON to a key of the accounts, as a caller.
func (s *script) sendRaw(key, value string) {
	s.t.Helper()
	if err := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String)).TrySend(key, value, s.Now(), asCaller); err != nil {
		s.t.Fatalf("%s: %v", value, err)
	}
}

func (s *script) expectState(key, want string) {
	s.t.Helper()
	s.sendRaw(key, `{"kind":"read","state":true}`)
	if got := s.replies.ReadStrings(); len(got) != 1 || !strings.Contains(got[0], `"state":`+want) {
		s.t.Errorf("the reply is %q, want the state %s", got, want)
	}
}

// Callers choose their own command IDs, and can derive the IDs of messages between entities from events. They must
// not be able to claim such an ID.
func TestCallerCannotTakeTheIDOfAReaction(t *testing.T) {
	s := newScript(t)
	sum := sha256.Sum256([]byte("accounts\x00ann\x001\x00a\x00"))
	command := fmt.Sprintf(`{"id":"leat:%s","type":"Any"}`, base64.RawURLEncoding.EncodeToString(sum[:15]))
	if err := s.Input(s.audit.Commands()).SendRaw([]byte("large"), []byte(command), s.Now()); err != nil {
		t.Fatal(err)
	}
	s.send("ann", "a", Deposit{1000})
	if got := s.events["audit"].Read(); len(got) != 1 || !strings.Contains(command, `"`+got[0].Value.Command+`"`) {
		t.Errorf("the events are %v, want one with the id of %s", got, command)
	}
}

func TestSagaLearnsOfAnInvalidKey(t *testing.T) {
	for _, key := range []string{"", "a\tb", strings.Repeat("x", 600)} {
		accounts := newAccounts(Account.Deposited)
		saga := eventsource.New[int]("saga").
			Command(func(_ int, d *eventsource.Decision, _ Approve) error { d.After(time.Second, Expire{}); return nil }).
			Timeout(func(_ int, d *eventsource.Decision, _ Expire) error { d.Send(key, Deposit{1}); return nil }).
			Outcome(accounts, func(_ int, d *eventsource.Decision, o eventsource.Outcome[Deposit]) error {
				return d.Record(Became{fmt.Sprint(o.Key == key, o.Command, errors.Is(o.Err, eventsource.ErrInvalid))})
			}).
			Event(func(n int, _ Became) int { return n })
		s := scriptOf(t, accounts, saga)
		s.Input(saga.Commands()).Send("k", eventsource.Command{ID: "1", Data: Approve{}}, s.Now())
		s.Advance(time.Minute)
		if got := s.Output(saga.Events()).Read(); len(got) != 1 || got[0].Value.Data != (Became{"true {1} true"}) {
			t.Errorf("key %.10q: the events are %v", key, got)
		}
	}
}

func TestUnknownCommandOfASagaWaits(t *testing.T) {
	s := newScript(t)
	s.sendRaw("ann", `{"id":"1","type":"Freeze","entity":"transfers","key":"k"}`)
	s.expectParked("accounts", 1, "Freeze")
}

// Code is a type whose decoder trusts its input.
type Code struct{ Letter byte }

func (c Code) MarshalText() ([]byte, error)     { return []byte{c.Letter}, nil }
func (c *Code) UnmarshalText(text []byte) error { c.Letter = text[0]; return nil }

type detailedError struct{ text string }

func (e *detailedError) Error() string { return e.text }

func TestOddCommandsFailAlone(t *testing.T) {
	type Scale struct{ Factor float64 }
	s := scriptOf(t, eventsource.New[float64]("accounts").
		Command(func(float64, *eventsource.Decision, Code) error { return nil }).
		Command(func(float64, *eventsource.Decision, Approve) error { return (*detailedError)(nil) }).
		Command(func(_ float64, d *eventsource.Decision, c Scale) error { return d.Record(c) }).
		Event(func(x float64, e Scale) float64 { return (x + 1) * e.Factor }))
	s.sendRaw("ann", `{"id":"1","type":"Scale","data":{"Factor":1e300}}`)
	s.expectReplies("1 1")
	for id, command := range []string{`"type":"Scale","data":{"Factor":1e300}`, `"type":"Code","data":""`, `"type":"Approve"`} {
		t.Run(command, func(t *testing.T) {
			s.t = t
			s.sendRaw("ann", fmt.Sprintf(`{"id":"odd-%d",%s}`, id, command))
			s.expectReplies("1 0 failed")
			s.expectState("ann", "1e+300")
		})
	}
}

// encoding/json calls the methods of a big.Int only if it can take its address.
func TestMarshalersWithPointerReceivers(t *testing.T) {
	type Sum struct{ N big.Int }
	entity := eventsource.New[Sum]("accounts").
		Command(func(_ Sum, d *eventsource.Decision, c Sum) error { return d.Record(c) }).
		Event(func(_ Sum, e Sum) Sum { return e })
	s := scriptOf(t, entity)
	s.Input(entity.Commands()).Send("ann", eventsource.Command{ID: "1", Data: Sum{*big.NewInt(7)}}, s.Now())
	s.expectReplies("1 1")
	s.Crash()
	s.expectState("ann", `{"N":7}`)
	encoded, err := entity.Events().Value.Append(nil, s.Output(entity.Events()).Read()[0].Value)
	if !strings.Contains(string(encoded), `"data":{"N":7}`) {
		t.Errorf("the event is %s (%v)", encoded, err)
	}
}

func TestStateCannotChangeAnEvent(t *testing.T) {
	type Listed struct{ Items []string }
	accounts := eventsource.New[[]string]("accounts").
		Command(func(_ []string, d *eventsource.Decision, _ Approve) error {
			return d.Record(Listed{[]string{"first"}}, Noted{"second"})
		}).
		Event(func(_ []string, e Listed) []string { return e.Items }).
		Event(func(items []string, e Noted) []string { items[0] = e.Text; return items })
	var got []string
	s := scriptOf(t, accounts, eventsource.New[int]("audit").
		React(accounts, func(key string, _ Listed) string { return key }, func(_ int, _ *eventsource.Decision, e Listed) error { got = e.Items; return nil }))
	s.sendRaw("ann", `{"id":"1","type":"Approve"}`)
	if fmt.Sprint(got) != "[first]" {
		t.Errorf("the saga has got %v", got)
	}
	eventsource.Given(t, accounts).When(Approve{}).Then(Listed{[]string{"first"}}, Noted{"second"})
}

// Such a field would be empty after a restart, although the events fill it.
func TestStateWithAFieldThatJSONLeavesOutIsRefused(t *testing.T) {
	type login struct {
		Hash string `json:"-"`
	}
	top := topology.New()
	eventsource.Add(top, eventsource.New[struct{ Logins map[string]*login }]("users"))
	if _, err := top.Build(); !strings.Contains(fmt.Sprint(err), "Hash") {
		t.Errorf("the error is %v", err)
	}
}

// importRaw writes an event as another program would.
func (c *cluster) importRaw(key, event string, everywhere bool) {
	w, err := stream.NewWriter(c.config, topology.NewTopic("accounts-events", serde.String, serde.String))
	c.must(err)
	defer w.Close()
	r := &topology.Record[string, string]{Key: key, Value: event}
	if everywhere {
		c.must(w.WriteToAll(c.ctx, r))
	} else {
		c.must(w.WriteRecords(c.ctx, r))
	}
}

// The reply would be too large for the reply topic, and writing it would stop the task.
func TestReadOfAHugeImportedEventFailsAlone(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	c.config.Compression = "none"
	c.createTopic("accounts-events", forEver)
	c.importRaw("ann", `{"version":1,"key":"ann","type":"Deposited","data":{"Amount":1,"Page":"`+strings.Repeat("<", 200<<10)+`"}}`, false)
	entity := newAccounts(Account.Deposited).Removed[Deposited]("Page")
	local, _ := c.start(entity)
	if _, _, err := c.client(entity, nil).StateAt(c.ctx, "ann", 1); !errors.Is(err, eventsource.ErrFailed) {
		t.Errorf("the error is %v", err)
	}
	c.expectState(local, "ann", 1, 1)
}

func TestRetrySucceedsAlthoughItsEventsDoNotFitIntoTheReply(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	entity := newAccounts(Account.Deposited).Removed[Deposited]("Page")
	var lines strings.Builder
	for version := 1; version <= 5; version++ {
		fmt.Fprintf(&lines, `{"key":"ann","version":%d,"type":"Deposited","time":"2020-01-01T00:00:00Z","command":"first",`+
			`"data":{"Amount":1,"Page":%q}}`+"\n", version, strings.Repeat("a", 220<<10))
	}
	_, err := entity.Import(c.ctx, c.config, strings.NewReader(lines.String()))
	c.must(err)
	accounts, _ := c.start(entity)
	if reply := c.send(accounts, "ann", Deposit{5}, eventsource.ID("first")); reply.Version != 5 || reply.EventsErr == nil {
		t.Errorf("the reply has version %d, and EventsErr is %v", reply.Version, reply.EventsErr)
	}
}

// If a key's events were in the wrong partition, its task would miss them and start again at version 1.
func TestImportWithAnotherPartitionerIsRefused(t *testing.T) {
	c := newCluster(t)
	c.createTopic("accounts-events", forEver)
	c.importRaw("ann", `{"version":1,"key":"ann","type":"Deposited"}`, true)
	entity := newAccounts(Account.Deposited)
	key := "a"
	for client.PartitionOf([]byte(key), 2) == client.PartitionOf([]byte("ann"), 2) {
		key += "a"
	}
	w, err := stream.NewWriter(c.config, entity.Commands())
	c.must(err)
	defer w.Close()
	c.must(w.Write(c.ctx, key, eventsource.Command{ID: "1", Data: Deposit{1}}))
	if err := c.newApp(entity).Run(c.ctx); !strings.Contains(fmt.Sprint(err), "murmur2") {
		t.Errorf("the error is %v", err)
	}
}
