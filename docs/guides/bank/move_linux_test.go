package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/moving"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology/sink/postgres"
)

func TestMoveToLeat(t *testing.T)  { move(t, moving.Leat(t)) }
func TestMoveToKafka(t *testing.T) { move(t, moving.Kafka(t)) }

// move sends the same requests to a bank that stays on its own broker, and to one that moves to a cluster after half of them.
func move(t *testing.T, cluster string) {
	slow.Test(t)
	db := pgtest.New(t)
	dir := t.TempDir()
	withTable := func(table string) *program.Program {
		type row struct {
			Account, Type   string
			Version, Amount int64
		}
		top := bank()
		events := top.From(accounts.Events())
		events.ToSink("bookings", postgres.Insert(db.URL, table, func(key string, e eventsource.Event) row {
			withdrawn, _ := e.Data.(Withdrawn)
			return row{key, e.Type, e.Version, withdrawn.Amount}
		}, postgres.CreateTable()))
		return program.New("bank", top, api(events))
	}
	results := func(b *running, table string) string {
		text := b.secondHalf()
		await.True(t, "the table has the last booking of each account", func() bool {
			return db.Query(t, "SELECT count(DISTINCT account) FROM "+table+" WHERE type = 'Withdrawn' AND amount = 2") == fmt.Sprintf("[[%d]]", customers)
		})
		b.stop()
		return text + db.Query(t, "SELECT * FROM "+table+" ORDER BY account, version")
	}

	stays := start(t, withTable("stays"), "--listen", "127.0.0.1:0")
	stays.firstHalf()
	await.True(t, "the table exists", func() bool { return db.Query(t, "SELECT to_regclass('stays')") == "[[stays]]" })
	want := results(stays, "stays")

	moves := start(t, withTable("moves"), "--data-dir", dir, "--listen", "127.0.0.1:0")
	moves.firstHalf()
	await.True(t, "the table exists", func() bool { return db.Query(t, "SELECT to_regclass('moves')") == "[[moves]]" })
	moves.stop()
	guide := moving.Read(t, dir, cluster)
	var log strings.Builder
	for _, arguments := range [][]string{guide.Save, guide.Restore} {
		p := withTable("moves")
		p.Args = append([]string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0"}, arguments...)
		p.Stdout = &log
		p.Stderr = &log
		if err := p.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{"the keys of vault customer-keys", "restored bank"} {
		if !strings.Contains(log.String(), text) {
			t.Errorf("the output lacks %q:\n%s", text, &log)
		}
	}
	if got := results(start(t, withTable("moves"), guide.Continue...), "moves"); got != want {
		t.Errorf("after the move:\n%s\nwithout it:\n%s", got, want)
	}
}

const customers = 6

func (b *running) awaitTransfer(id, status string) {
	await.True(b.t, "transfer "+id+" is "+status, func() bool { return strings.Contains(b.call("GET /transfers/"+id, ""), status) })
}

func (b *running) transfer(id string, from, to, amount int, status string) {
	b.expect("PUT /transfers/"+id, fmt.Sprintf(`{"from":"%d","to":"%d","amount":%d}`, from, to, amount), "Started")
	b.awaitTransfer(id, status)
}

// firstHalf leaves an erased owner, a transfer that waits with a timeout, and commands that a caller can repeat.
func (b *running) firstHalf() {
	for i := range customers {
		b.expect(fmt.Sprint("PUT /accounts/", i), fmt.Sprintf(`{"owner":"Owner %d"}`, i), `"version":1`)
		b.expect(fmt.Sprintf("POST /accounts/%d/deposit first-%[1]d", i), fmt.Sprintf(`{"amount":%d}`, 2*largeAmount), `"version":2`)
	}
	b.transfer("small", 0, 1, 100, "done")
	b.transfer("large", 2, 3, largeAmount, "waiting")
	b.expect("DELETE /accounts/4/owner", "", "erased")
	b.expect("GET /accounts/0/turnover?after="+b.deposit(0), "", `"out":100`)
}

// deposit returns the position of the event.
func (b *running) deposit(account int) string {
	var reply struct{ Position string }
	_ = json.Unmarshal([]byte(b.expect(fmt.Sprintf("POST /accounts/%d/deposit", account), `{"amount":1}`, "Deposited")), &reply)
	return reply.Position
}

// secondHalf returns all statements and turnovers.
func (b *running) secondHalf() (results string) {
	b.expect("POST /accounts/5/deposit first-5", fmt.Sprintf(`{"amount":%d}`, 2*largeAmount), `"version":2`)
	b.expect("POST /transfers/large/approve", "{}", "paying")
	b.awaitTransfer("large", "done")
	b.transfer("back", 1, 0, 30, "done")
	b.transfer("lost", 5, 99, 7, "refunded")
	for i := range customers {
		results += b.expect(fmt.Sprintf("GET /accounts/%d/turnover?after=%s", i, b.deposit(i)), "", `"in"`)
		results += b.expect(fmt.Sprintf("GET /accounts/%d/statement", i), "", `"owner"`)
		b.expect(fmt.Sprintf("POST /accounts/%d/withdraw", i), `{"amount":2}`, "Withdrawn")
	}
	return regexp.MustCompile(`"time":"[^"]*"`).ReplaceAllString(results, "")
}
