package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
)

func TestWithdraw(t *testing.T) {
	eventsource.Given(t, accounts, Opened{}, Deposited{10}).
		When(Withdraw{30}).ThenRejected(InsufficientFunds{Balance: 10}).
		When(Withdraw{4}).Then(Withdrawn{4})
}

func TestLargeTransferWaits(t *testing.T) {
	eventsource.Given(t, transfers, Started{"1001", "1002", largeAmount}).
		When(eventsource.Outcome[Withdraw]{Key: "1001"}).
		Then(eventsource.Timer{After: time.Minute, Timeout: Expire{}}, Progressed{Status: "waiting"}).
		When(Approve{}).
		Then(eventsource.Cancelled{Timeout: Expire{}}, eventsource.Sent{Key: "1002", Command: Deposit{largeAmount}}, Progressed{Status: "paying"})
}

func TestTransferIsPaidBack(t *testing.T) {
	d := streamtest.New(t, bank())
	toAccounts, toTransfers := d.Input(accounts.Commands()), d.Input(transfers.Commands())
	toAccounts.Send("1001", eventsource.Command{ID: "a", Data: Open{}}, d.Now())
	toAccounts.Send("1001", eventsource.Command{ID: "b", Data: Deposit{largeAmount}}, d.Now())
	toTransfers.Send("t-1", eventsource.Command{ID: "c", Data: Start{"1001", "1002", largeAmount}}, d.Now())
	d.Advance(approvalTime)
	events := d.Output(transfers.Events()).Read()
	if last := events[len(events)-1].Value.Data; last != (Progressed{"refunded", "it was not approved in time"}) {
		t.Errorf("the last event is %v", last)
	}
}

// running is a running instance of the bank.
type running struct {
	t    *testing.T
	url  string
	stop func()
}

func start(t *testing.T, p *program.Program, arguments ...string) *running {
	output, stdout := io.Pipe()
	p.Args = append([]string{"--data-dir", t.TempDir(), "--http", "127.0.0.1:0"}, arguments...)
	p.Stdout = stdout
	p.Stderr = t.Output()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- p.Run(ctx)
		_ = stdout.Close()
	}()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	line, _ := bufio.NewReader(output).ReadString('\n')
	return &running{t, strings.TrimSpace(strings.TrimPrefix(line, "The bank is open at ")), stop}
}

// call sends a request such as "POST /accounts/1001/deposit", optionally followed by a command ID.
func (b *running) call(request, body string) string {
	words := strings.Fields(request)
	r, _ := http.NewRequestWithContext(b.t.Context(), words[0], b.url+words[1], strings.NewReader(body))
	if len(words) > 2 {
		r.Header.Set("Idempotency-Key", words[2])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer response.Body.Close()
	answer, _ := io.ReadAll(response.Body)
	return string(answer)
}

func (b *running) expect(request, body, want string) string {
	b.t.Helper()
	answer := b.call(request, body)
	if !strings.Contains(answer, want) {
		b.t.Fatalf("%s: the answer lacks %s: %s", request, want, answer)
	}
	return answer
}

func TestAPI(t *testing.T) {
	top := bank()
	b := start(t, program.New("bank", top, api(top.From(accounts.Events()))))
	call := b.call
	expect := b.expect
	expect("PUT /accounts/1001", `{"owner":"Ada"}`, `"version":1`)
	expect("PUT /accounts/1002", `{"owner":"Alan"}`, `"version":1`)
	var reply struct{ Position string }
	_ = json.Unmarshal([]byte(expect("POST /accounts/1001/deposit", `{"amount":500}`, `"version":2`)), &reply)
	expect("GET /accounts/1001/turnover?after="+reply.Position, "", `{"in":500,"out":0}`)
	expect("GET /accounts/1001/turnover?after=x", "", `"invalid"`)

	expect("PUT /transfers/t-1", `{"from":"1001","to":"1002","amount":200}`, "Started")
	expect("PUT /transfers/t-2", `{"from":"1001","to":"nobody","amount":100}`, "Started")
	await.True(t, "the transfers have ended", func() bool {
		return strings.Contains(call("GET /transfers/t-1", ""), "done") && strings.Contains(call("GET /transfers/t-2", ""), "refunded")
	})
	expect("GET /accounts/1001", "", `"balance":300`)
	expect("GET /accounts/1002/statement", "", `"owner":"Alan"`)
	expect("DELETE /accounts/1002/owner", "", "erased")
	expect("GET /accounts/1002/statement", "", `"owner":"(erased)"`)
	expect("GET /accounts/1002/statement", "", `"amount":200,"balance":200`)
}
