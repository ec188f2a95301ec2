package eventsource_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// script runs the bank without a broker.
type script struct {
	*streamtest.Driver
	*bank
	t       *testing.T
	replies *streamtest.Output[string, string]
	events  map[string]*streamtest.Output[string, eventsource.Event]
}

func newScript(t *testing.T, options ...streamtest.Option) *script {
	b := newBank(newAccounts(Account.Deposited, eventsource.Remember(time.Hour)))
	d := streamtest.New(t, b.topology(), append(options, streamtest.Partitions(3))...)
	return &script{d, b, t, d.Output(topology.NewTopic("accounts-replies", serde.String, serde.String)), map[string]*streamtest.Output[string, eventsource.Event]{
		"accounts": d.Output(b.accounts.Events()), "transfers": d.Output(b.transfers.Events()), "audit": d.Output(b.audit.Events()),
	}}
}

// asCaller is the header of a command whose sender waits for the reply.
var asCaller = topology.Header{Key: "leat.call", Value: []byte("test")}

func (s *script) send(key, id string, command any) {
	s.Input(s.accounts.Commands()).Send(key, eventsource.Command{ID: id, Data: command}, s.Now(), asCaller)
}

// sendAt sends a record that the cluster has stored at another time, as if the topic were read again.
func (s *script) sendAt(at time.Time, key, id string, command any) {
	now := s.Now()
	s.Advance(at.Sub(now))
	s.send(key, id, command)
	s.Advance(now.Sub(at))
}

func (s *script) transfer(key string, command any) {
	s.Input(s.transfers.Commands()).Send(key, eventsource.Command{ID: fmt.Sprintf("%T", command), Data: command}, s.Now())
}

// expectEvents checks the new events of an entity, each as "key version Type{data}", in any order of the keys.
func (s *script) expectEvents(entity string, want ...string) {
	s.t.Helper()
	var got []string
	for _, r := range s.events[entity].Read() {
		got = append(got, fmt.Sprintf("%s %d %s%v", r.Key, r.Value.Version, r.Value.Type, r.Value.Data))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Fatalf("events of %s\n got: %q\nwant: %q", entity, got, want)
	}
}

// expectReplies checks the new replies of accounts, each as "version, number of events, code of the error".
func (s *script) expectReplies(want ...string) {
	s.t.Helper()
	var got []string
	for _, r := range s.replies.Read() {
		var reply struct {
			Version int64
			Events  []any
			Error   struct{ Code string }
		}
		if err := json.Unmarshal([]byte(r.Value), &reply); err != nil {
			s.t.Fatal(err)
		}
		got = append(got, strings.TrimSpace(fmt.Sprint(reply.Version, len(reply.Events), " ", reply.Error.Code)))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("replies\n got: %q\nwant: %q", got, want)
	}
}

func TestRetriesGetTheFirstOutcome(t *testing.T) {
	s := newScript(t)
	for range 2 {
		s.send("ann", "a", Withdraw{5})
		s.send("ann", "b", Deposit{10})
		s.Input(s.accounts.Commands()).Send("ann", eventsource.Command{ID: "c", IfVersion: new(int64(1)), Data: Withdraw{1}}, s.Now())
		s.Input(s.accounts.Commands()).Send("ann", eventsource.Command{ID: "d", IfVersion: new(int64(1)), Data: Withdraw{1}}, s.Now())
		s.send("ann", "b", Deposit{11})
		s.expectReplies("0 0 rejected", "1 1", "2 1", "2 0 conflict", "0 0 id-reused")
		s.Crash()
	}
	s.expectEvents("accounts", "ann 1 Deposited{10}", "ann 2 Withdrawn{1}")
}

// Whatever has happened in between, a record that is read again is answered from memory or refused.
func TestNoRecordIsDecidedTwice(t *testing.T) {
	slow.Extra(t)
	s := newScript(t)
	type sent struct {
		at time.Time
		id string
	}
	var log []sent
	for step := range 40 {
		for _, id := range []string{fmt.Sprint(step), fmt.Sprint(max(0, step-3))} { // a new command, and a retry after 57 minutes
			s.send("ann", id, Deposit{1})
			log = append(log, sent{s.Now(), id})
		}
		for _, again := range log {
			s.sendAt(again.at, "ann", again.id, Deposit{1})
		}
		s.expectEvents("accounts", fmt.Sprintf("ann %d Deposited{1}", step+1))
		s.Advance(19 * time.Minute)
		if step%7 == 0 {
			s.Crash()
		}
	}
	if s.Dropped("accounts", "error") == 0 {
		t.Error("no command has expired")
	}
	if rows := len(s.WindowStore("accounts-outcomes", serde.String, serde.Bytes).All()); rows > 2*12 { // two generations, each with the ids of about twelve steps
		t.Errorf("the store still has %d outcomes", rows)
	}
}

func TestTimestampsOfSendersDoNotMatter(t *testing.T) {
	s := newScript(t)
	for n, off := range []time.Duration{0, 900 * time.Hour, 1800 * time.Hour, -900 * time.Hour} {
		s.Input(s.accounts.Commands()).Send("ann", eventsource.Command{ID: fmt.Sprint(n), Data: Deposit{1}}, s.Now().Add(off))
	}
	s.expectReplies("1 1", "2 1", "3 1", "4 1")
}

func TestFailedDecisionsLeaveNoTrace(t *testing.T) {
	s := newScript(t)
	s.send("ann", "first", Misbehave{"fine"})
	mistakes := []string{"panic", "panic in evolve", "unknown event", "unknown command", "unknown timeout", "too large"}
	for _, how := range mistakes {
		s.send("ann", how, Misbehave{how})
	}
	s.send("ann", "rejected", Misbehave{"reject"})
	s.expectReplies(slices.Concat([]string{"2 2"}, slices.Repeat([]string{"2 0 failed"}, len(mistakes)), []string{"2 0 rejected"})...)
	s.expectEvents("accounts", "ann 1 Noted{before}", "ann 2 Noted{fine}")
	if n := s.Dropped("accounts", "error"); n != len(mistakes) {
		t.Errorf("%d failures were reported, want %d", n, len(mistakes))
	}
	_ = s.Input(s.accounts.Commands()).SendRaw([]byte("ann"), []byte(`{"kind":"read","state":true}`), s.Now())
	if got := s.replies.ReadStrings(); len(got) != 1 || !strings.Contains(got[0], `"Notes":{"before":1,"fine":1}`) {
		t.Errorf("the state is %q", got)
	}
}

func TestBadRecordsDoNotStopTheEntity(t *testing.T) {
	s := newScript(t)
	in := s.Input(s.accounts.Commands())
	for _, value := range []string{
		`no JSON`, `{}`, `{"id":"1"}`, `{"id":"2","type":"Deposit","data":"ten"}`, `{"id":"3","kind":"timeout"}`, `{"id":"4","kind":"outcome"}`,
		`{"id":"5","kind":"other"}`, `{"id":"6","kind":"event"}`, `{"id":"7","kind":"result"}`, `{"id":"8","kind":"call"}`,
		`{"kind":"tick"}`, `{"kind":"discard"}`,
	} {
		s.sendRaw("ann", value)
	}
	if err := in.SendRaw(nil, nil, s.Now()); err != nil {
		t.Fatal(err)
	}
	s.replies.Read()
	in.Partition((client.PartitionOf([]byte("ann"), 3)+1)%3).Send("ann", eventsource.Command{ID: "elsewhere", Data: Deposit{1}}, s.Now())
	s.expectReplies("0 0 failed")
	s.send("ann", "good", Deposit{1})
	s.expectEvents("accounts", "ann 1 Deposited{1}")
}

// A caller in another language would otherwise wait for ever, and never learn what is wrong.
func TestMalformedCommandGetsAReply(t *testing.T) {
	s := newScript(t)
	for value, want := range map[string][]string{
		`{"expect":"0","id":"a","type":"Deposit","data":{"Amount":1}}`:       {`"id":"a"`, "expect"},
		`{"id":"b","type":"Deposit","data":{"Amount":1},"metadata":{"n":1}}`: {`"id":"b"`, "metadata"},
		`{"id":7,"type":"Deposit","data":{"Amount":1}}`:                      {"number"},
		`no JSON`: {"invalid character"},
	} {
		s.sendRaw("ann", value)
		got := s.replies.ReadStrings()
		for _, part := range append(want, `"code":"failed"`) {
			if len(got) != 1 || !strings.Contains(got[0], part) {
				t.Errorf("the replies to %s are %q, want one with %s", value, got, part)
			}
		}
	}
	s.expectEvents("accounts")
}

// During a rolling deploy, an old process can get the command of a new saga. It must leave it to a process that can answer.
func TestCommandOfAnUnknownSagaWaits(t *testing.T) {
	s := newScript(t)
	s.sendRaw("ann", `{"id":"1","type":"Deposit","data":{"Amount":1},"entity":"refunds","key":"k"}`)
	s.expectParked("accounts", 1, `"refunds"`)
	s.expectEvents("accounts")
}

func TestSagaPaysOnceThroughCrashes(t *testing.T) {
	s := newScript(t, streamtest.ManualCommit())
	settle := func() {
		s.Crash()
		s.Commit()
	}
	s.send("ann", "a", Deposit{1000})
	settle()
	s.expectEvents("audit", "large 1 Flagged{ann 1000}")
	for key, amount := range map[string]int64{"approved": 10, "expired": 10} {
		s.transfer(key, Start{"ann", "ben", amount})
	}
	settle()
	s.transfer("refused", Start{"ann", "ben", 5000})
	s.transfer("approved", Approve{})
	settle()
	s.Advance(2 * time.Minute)
	settle()
	s.expectEvents("accounts", "ann 1 Deposited{1000}", "ann 2 Withdrawn{10}", "ann 3 Withdrawn{10}", "ann 4 Deposited{10}", "ben 1 Deposited{10}")
	s.expectEvents("transfers",
		"approved 1 Started{ann ben 10}", "approved 2 Became{waiting}", "approved 3 Became{paid to ben as {10}}",
		"expired 1 Started{ann ben 10}", "expired 2 Became{waiting}", "expired 3 Became{paid to ann as {10}}",
		"refused 1 Started{ann ben 5000}", "refused 2 Became{refused at 980}")
	s.expectEvents("audit")
}

func TestBuildReportsMistakes(t *testing.T) {
	type hidden struct{ n int }
	accounts := newAccounts(Account.Deposited)
	wrong := eventsource.New[hidden]("wrong", eventsource.Remember(0)).
		Command(func(hidden, *eventsource.Decision, *Deposit) error { return nil }).
		Command[Withdraw](nil).
		Event(func(s hidden, _ Noted) hidden { return hidden{s.n} }).Event(func(s hidden, _ Noted) hidden { return s }).
		Upgrade(func(Credited) Deposited { return Deposited{} }).
		Outcome(accounts, func(hidden, *eventsource.Decision, eventsource.Outcome[Approve]) error { return nil }).
		React(accounts, func(string, Flagged) string { return "" }, func(hidden, *eventsource.Decision, Flagged) error { return nil })
	top := topology.New()
	eventsource.Add(top, wrong)
	top.From(accounts.Events()).To(wrong.Events())
	_, err := top.Build()
	for _, want := range []string{
		"\toperator_test.go:", "Remember is 0s", "not a pointer to it", "the function for Withdraw is nil", "two functions for Noted",
		"the upgrade of Credited does not lead", "Approve to accounts, which has no such command", "Flagged, which accounts does not record",
		"hidden.n is not exported, so JSON leaves it out: export it\n", "pass both to the same call", `only the store "wrong-history" may write`,
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}
