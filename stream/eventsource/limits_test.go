package eventsource_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	// Remark is both a command and its event. Deepen records a Remark that nests the state in more levels.
	Remark struct{ Details any }
	Deepen struct{ Levels int }
	// Bury is a command and an event that nests the state in more levels.
	Bury struct{ Levels int }
	// Garble records a Garbled, whose JSON isn't UTF-8.
	Garble  struct{}
	Garbled struct{ Raw json.RawMessage }
	// Relay makes a saga send a Remark, and Relayed is the error that comes back.
	Relay   struct{ Levels int }
	Relayed struct{ Error string }
	// Shout makes a saga send two Remarks with a text of that length.
	Shout struct{ Bytes int }
)

func nestedIn(levels int, value any) any {
	for range levels {
		value = []any{value}
	}
	return value
}

// remark returns a Remark as JSON with the given number of levels.
func remark(levels int) string {
	return `{"Details":` + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) + "}"
}

func newRemarks() *eventsource.Entity[Remark] {
	return eventsource.New[Remark]("accounts").
		Command(func(_ Remark, d *eventsource.Decision, c Remark) error { return d.Record(c) }).
		Command(func(_ Remark, d *eventsource.Decision, c Bury) error { return d.Record(c) }).
		Command(func(_ Remark, d *eventsource.Decision, c Deepen) error {
			return d.Record(Remark{nestedIn(c.Levels, nil)})
		}).
		Command(func(_ Remark, d *eventsource.Decision, _ Garble) error {
			return d.Record(Garbled{json.RawMessage("\"\xff\"")})
		}).
		Event(func(_ Remark, e Remark) Remark { return e }).
		Event(func(s Remark, e Bury) Remark { return Remark{nestedIn(e.Levels, s.Details)} }).
		Event(func(s Remark, _ Garbled) Remark { return s })
}

func newRelays(remarks *eventsource.Entity[Remark]) *eventsource.Entity[Relayed] {
	return eventsource.New[Relayed]("relays").
		Command(func(_ Relayed, d *eventsource.Decision, c Relay) error {
			d.Send("ann", Remark{nestedIn(c.Levels-1, nil)})
			return nil
		}).
		Outcome(remarks, func(_ Relayed, d *eventsource.Decision, o eventsource.Outcome[Remark]) error {
			return d.Record(Relayed{fmt.Sprint(o.Err)})
		}).
		Event(func(_ Relayed, e Relayed) Relayed { return e })
}

const newLimit, storedLimit = "limit of 256 levels", "limit of 9990 levels"

func TestNewCommandsHaveLimits(t *testing.T) {
	c := newCluster(t)
	remarks, _ := c.start(newRemarks())

	if _, err := remarks.Send(c.ctx, "ann", Remark{nestedIn(255, nil)}); err != nil {
		t.Errorf("a command at the limit: %v", err)
	}
	tooDeep := Remark{nestedIn(256, nil)}
	if _, err := remarks.Send(c.ctx, "ann", tooDeep); !errors.Is(err, eventsource.ErrInvalid) || !strings.Contains(err.Error(), newLimit) {
		t.Errorf("the client's error is %v", err)
	}
	for _, step := range []struct {
		body, has string
		status    int
	}{
		{remark(257), newLimit, 400},
		{remark(20_000), newLimit, 400},
		{`{"Details":"` + strings.Repeat("a", 256<<10) + `"}`, "limit of 256 KiB", 400},
		{remark(256), `"version":2`, 200},
	} {
		request := httptest.NewRequestWithContext(c.ctx, http.MethodPost, "/", strings.NewReader(step.body))
		request.SetPathValue("key", "ann")
		response := httptest.NewRecorder()
		remarks.Handler[Remark]().ServeHTTP(response, request)
		if response.Code != step.status || !strings.Contains(response.Body.String(), step.has) {
			t.Errorf("a body of %d bytes has status %d: %.200s", len(step.body), response.Code, response.Body)
		}
	}
}

// expectReply checks that there is one new reply, and that it contains a text.
func (s *script) expectReply(has string) {
	s.t.Helper()
	if got := s.replies.ReadStrings(); len(got) != 1 || !strings.Contains(got[0], has) {
		s.t.Errorf("the replies are %.300q, want one with %s", got, has)
	}
}

// An earlier release may have written these commands, so the limit for new commands doesn't apply.
func TestEveryCommandInTheTopicIsAnswered(t *testing.T) {
	s := scriptOf(t, newRemarks())
	for levels, want := range map[int]string{
		257: `"version":1`, 9990: `"version":1`, 9991: storedLimit, 9997: storedLimit, 9998: storedLimit, 9999: storedLimit, 20_000: storedLimit,
	} {
		key := fmt.Sprint(levels)
		for range 2 {
			s.sendRaw(key, `{"id":"1","type":"Remark","data":`+remark(levels)+"}")
			s.expectReply(want)
			s.Crash()
		}
	}
	s.expectState("9990", remark(9990))
	s.sendRaw("9990", `{"kind":"read","from":1}`)
	s.expectReply(remark(9990))
}

func TestDeepCommandsWithoutACallerDoNotBlockThePartition(t *testing.T) {
	remarks := newRemarks()
	s := scriptOf(t, remarks, newRelays(remarks))
	commands := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String))
	for i, fields := range []string{
		`"id":"1","type":"Remark","data":%s`,
		`"id":"2","type":"Unknown","data":%s`,
		`"id":"3","type":"Remark","unknown":%s`,
		`"id":"","type":"Remark","data":%s`,
		`"id":"4","expect":"3","data":%s`,
		`"id":"5","kind":"event","entity":"relays","type":"Relayed","data":%s`,
		`"id":"6","type":"Remark","entity":"relays","key":"relay","unknown":%s`,
	} {
		key := fmt.Sprint(i)
		commands.Send(key, "{"+fmt.Sprintf(fields, remark(9999))+"}", s.Now())
		s.replies.Read()
		s.sendRaw(key, `{"id":"next","type":"Remark"}`)
		s.expectReplies("1 1")
	}
}

func TestCommandFailsAloneIfItsResultsCannotBeStored(t *testing.T) {
	s := scriptOf(t, newRemarks())
	s.sendRaw("ann", `{"id":"first","type":"Remark","data":{"Details":1}}`)
	s.expectReplies("1 1")
	for i, command := range []string{
		`"type":"Deepen","data":{"Levels":9990}`,
		`"type":"Deepen","data":{"Levels":9997}`,
		`"type":"Deepen","data":{"Levels":20000}`,
		`"type":"Bury","data":{"Levels":9999}`,
		`"type":"Bury","data":{"Levels":20000}`,
		`"type":"Garble"`,
	} {
		s.sendRaw("ann", fmt.Sprintf(`{"id":"%d",%s}`, i, command))
		s.expectReplies("1 0 failed")
		s.expectState("ann", `{"Details":1}`)
	}
}

func TestSagaLearnsThatItsCommandIsTooDeep(t *testing.T) {
	remarks := newRemarks()
	relays := newRelays(remarks)
	s := scriptOf(t, remarks, relays)
	events := s.Output(relays.Events())
	for levels, want := range map[int]string{256: "<nil>", 257: newLimit, 9999: newLimit} {
		s.Input(relays.Commands()).Send("relay", eventsource.Command{ID: fmt.Sprint(levels), Data: Relay{levels}}, s.Now())
		expectRelayed(t, events, want)
	}

	// These are in the topic already. Each < takes six bytes in an outcome.
	commands := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String))
	for data, want := range map[string]string{remark(9999): storedLimit, `{"Details":"` + strings.Repeat("<", 200<<10) + `"}`: "with its escapes"} {
		commands.Send("ann", fmt.Sprintf(`{"id":"%d","type":"Remark","entity":"relays","key":"relay","data":%s}`, len(data), data), s.Now())
		expectRelayed(t, events, want)
	}
	const notUTF8 = "\xff"
	commands.Send("ann", `{"id":"garbled","type":"Remark","entity":"relays","key":"relay","data":{"Details":"`+notUTF8+`"}}`, s.Now())
	expectRelayed(t, events, "<nil>")
}

func expectRelayed(t *testing.T, events *streamtest.Output[string, eventsource.Event], want string) {
	t.Helper()
	if got := events.Read(); len(got) != 1 || !strings.Contains(got[0].Value.Data.(Relayed).Error, want) {
		t.Errorf("the saga has recorded %v, want the error %s", got, want)
	}
}

// A stream's records are stored already, so an error in its serde would stop it at every restart.
func TestStreamSendsCommandsOfAnyDepth(t *testing.T) {
	remarks := newRemarks()
	depths := topology.NewTopic("depths", serde.String, serde.JSON[int]())
	top := topology.New()
	eventsource.Add(top, remarks)
	top.From(depths).SelectKey(strconv.Itoa).MapValues(func(levels int) eventsource.Command { // new keys add an internal topic
		return eventsource.Command{ID: fmt.Sprint(levels), Data: Remark{nestedIn(levels-1, nil)}}
	}).To(remarks.Commands())
	d := streamtest.New(t, top)
	s := &script{Driver: d, t: t, replies: d.Output(topology.NewTopic("accounts-replies", serde.String, serde.String))}
	for levels, want := range map[int]string{257: `"version":1`, 9990: `"version":1`, 9991: storedLimit, 9999: storedLimit} {
		s.Input(depths).Send(fmt.Sprint(levels), levels, s.Now())
		s.expectReply(want)
	}
}

func TestSagaLearnsThatItsCommandsAreTooLarge(t *testing.T) {
	remarks := newRemarks()
	saga := eventsource.New[int]("saga").
		Command(func(_ int, d *eventsource.Decision, c Shout) error {
			d.Send("ann", Remark{strings.Repeat("a", c.Bytes)})
			d.Send("ben", Remark{strings.Repeat("b", c.Bytes)})
			return nil
		}).
		Outcome(remarks, func(_ int, d *eventsource.Decision, o eventsource.Outcome[Remark]) error {
			text, _ := o.Command.Details.(string)
			return d.Record(Became{fmt.Sprint(o.Key, " ", len(text), errors.Is(o.Err, eventsource.ErrInvalid))})
		}).
		Event(func(n int, _ Became) int { return n })
	s := scriptOf(t, remarks, saga)
	events := s.Output(saga.Events())
	for size, repeated := range map[int]int{300 << 10: 300 << 10, 512 << 10: 0, 2 << 20: 0} {
		s.Input(saga.Commands()).Send("k", eventsource.Command{ID: fmt.Sprint(size), Data: Shout{size}}, s.Now())
		var got []any
		for _, r := range events.Read() {
			got = append(got, r.Value.Data)
		}
		if want := fmt.Sprintf("[{ann %d true} {ben %[1]d true}]", repeated); fmt.Sprint(got) != want {
			t.Errorf("%d bytes: the saga has recorded %v, want %s", size, got, want)
		}
	}
}

func TestFieldsOfOtherKindsDoNotBlockThePartition(t *testing.T) {
	s := scriptOf(t, newRemarks().Command(func(Remark, *eventsource.Decision, Approve) error { return errors.New("no") }))
	commands := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String))
	for i, outcome := range []string{
		`{"value":` + remark(9998) + "}",
		`{"state":` + remark(9998) + "}",
		`{"events":[` + remark(9997) + "]}",
		`{"error":{"data":` + remark(9997) + "}}",
	} {
		key := fmt.Sprint(i)
		commands.Send(key, `{"id":"rejected","type":"Approve","outcome":`+outcome+"}", s.Now())
		s.expectReplies("0 0 rejected")
		commands.Send(key, `{"id":"parked","type":"Garble","outcome":`+outcome+"}", s.Now())
		s.Crash()
		s.sendRaw(key, `{"kind":"discard","id":"parked"}`)
		s.expectReplies("0 0 failed", "0 0")
		s.sendRaw(key, `{"id":"next","type":"Remark"}`)
		s.expectReplies("1 1")
	}
}

func TestResultsThatCannotBeStoredParkTheKeyIfNoCallerWaits(t *testing.T) {
	remarks := newRemarks()
	s := scriptOf(t, remarks, newRelays(remarks))
	commands := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String))
	commands.Send("ann", `{"id":"1","type":"Deepen","data":{"Levels":9990}}`, s.Now())
	commands.Send("ben", `{"id":"1","type":"Deepen","data":{"Levels":9990},"entity":"relays","key":"relay"}`, s.Now())
	s.expectParked("accounts", 2, storedLimit)
	s.sendRaw("cat", `{"id":"1","type":"Remark"}`)
	s.expectReplies("1 1")
}

func TestSagaGetsNoErrorForACommandThatIsReadAgain(t *testing.T) {
	remarks := newRemarks()
	relays := newRelays(remarks)
	s := scriptOf(t, remarks, relays)
	events := s.Output(relays.Events())
	commands := s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String))
	send := func(id string) {
		commands.Send("ann", `{"id":"`+id+`","type":"Remark","entity":"relays","key":"relay"}`, s.Now())
	}
	first := s.Now()
	for day := range 4 { // both entities forget the first outcome
		send(fmt.Sprint(day))
		expectRelayed(t, events, "<nil>")
		s.Advance(25 * time.Hour)
	}
	now := s.Now()
	s.Advance(first.Sub(now))
	send("0")
	s.Advance(now.Sub(first))
	if got := events.Read(); len(got) != 0 || s.Dropped("accounts", "error") != 1 {
		t.Errorf("the saga has recorded %v, and %d commands have expired", got, s.Dropped("accounts", "error"))
	}
}

// With the default error policy, an error in the serde would stop the stream at the same record after every restart.
func TestStreamSendsCommandsOfAnySize(t *testing.T) {
	remarks := newRemarks()
	sizes := topology.NewTopic("sizes", serde.String, serde.JSON[int]())
	top := topology.New()
	eventsource.Add(top, remarks)
	top.From(sizes).MapValues(func(size int) eventsource.Command {
		return eventsource.Command{ID: fmt.Sprint(size), Data: remarkOfSize(size)}
	}).To(remarks.Commands())
	d := streamtest.New(t, top)
	s := &script{Driver: d, t: t, replies: d.Output(topology.NewTopic("accounts-replies", serde.String, serde.String))}
	for _, size := range []int{256<<10 + 1, 256<<10 + 2, 9 << 20} {
		s.Input(sizes).Send("ann", size, s.Now())
		s.expectReply(fmt.Sprintf("the command has %d bytes: use at most 262144", size))
	}
	if commands := d.Output(remarks.Commands()).Read(); len(commands) != 3 || commands[0].Value.Data != nil {
		t.Errorf("a reader of the topic finds %.300s", fmt.Sprint(commands))
	}
	s.Input(sizes).Send("ann", 256<<10, s.Now())
	s.expectReply(`"version":1`)
}

// remarkOfSize returns a Remark whose JSON has the given number of bytes.
func remarkOfSize(size int) Remark { return Remark{strings.Repeat("a", size-len(`{"Details":""}`))} }

func TestLargeCommandOfAStreamIsListed(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	remarks := newRemarks()
	client, _ := c.start(remarks)
	tooLarge := eventsource.Command{ID: "large", Data: remarkOfSize(9 << 20)}
	if err := c.app.Writer(remarks.Commands()).Write(c.ctx, "ann", tooLarge); !strings.Contains(fmt.Sprint(err), "use at most 262144") {
		t.Errorf("a Writer's error is %v", err)
	}

	fromStream, err := remarks.Commands().Value.Append(nil, tooLarge)
	c.must(err)
	c.must(c.app.Writer(topology.NewTopic("accounts-commands", serde.String, serde.String)).Write(c.ctx, "ann", string(fromStream)))
	_, err = client.Send(c.ctx, "ann", Remark{"next"})
	c.must(err)
	await.True(t, "the command is listed", func() bool {
		refused, err := client.Refused(c.ctx)
		return err == nil && len(refused) == 1 && refused[0].ID == "large"
	})
}
