package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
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

// start runs the program, and returns its address.
func start(t *testing.T) string {
	p := program.New("bank", bank(), program.Go(serve))
	output, stdout := io.Pipe()
	p.Args, p.Stdout, p.Stderr = []string{"--data-dir", t.TempDir(), "--http", "127.0.0.1:0"}, stdout, t.Output()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- p.Run(ctx)
		_ = stdout.Close()
	}()
	t.Cleanup(func() {
		if stop(); <-ended != nil {
			t.Error("the program has failed")
		}
	})
	line, _ := bufio.NewReader(output).ReadString('\n')
	return strings.TrimSpace(strings.TrimPrefix(line, "The bank is open at "))
}

func TestAPI(t *testing.T) {
	url := start(t)
	call := func(request, body string) string {
		method, path, _ := strings.Cut(request, " ")
		r, _ := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(body))
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		answer, _ := io.ReadAll(response.Body)
		return string(answer)
	}
	expect := func(request, body, want string) string {
		t.Helper()
		answer := call(request, body)
		if !strings.Contains(answer, want) {
			t.Fatalf("%s: the answer lacks %s: %s", request, want, answer)
		}
		return answer
	}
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
