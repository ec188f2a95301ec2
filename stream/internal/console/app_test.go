package console

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

var revenuePages = []string{"", "/operators", "/operators/totals", "/operators/convert", "/stores/totals", "/tasks", "/topics", "/dead-letters", "/plan"}

// hides checks that no page of the app contains a text, and that its dead letters cannot be sent back.
func (a *revenueApp) hides(text string) {
	a.t.Helper()
	for _, page := range revenuePages {
		for _, path := range []string{"/apps/revenue" + page, "/api/apps/revenue" + page} {
			if status, body := a.send(path, nil); strings.Contains(body, text) || (status != http.StatusOK && status != http.StatusForbidden) {
				a.t.Errorf("%s must not show %q: %d %s", path, text, status, body)
			}
		}
	}
	if status, body := a.post("/apps/revenue/dead-letters", "topic", "sales-failed"); status != http.StatusForbidden {
		a.t.Errorf("reprocess: %d %s", status, body)
	}
}

func TestACLsGuardTheRecordsOfApps(t *testing.T) {
	t.Parallel()
	a := newFixture(t, brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		brokertest.Set("allow.everyone.if.no.acl.found", "true")).newRevenue("payouts")
	stop := a.start()
	a.sell("Atlantis", "JPY", time.Now())
	for _, page := range []string{"", "/operators/convert", "/stores/totals", "/dead-letters"} { // hot keys, samples, rows and letters
		await.True(t, "page "+page+" shows a record", func() bool {
			a.sell("Atlantis", "EUR", time.Now())
			time.Sleep(100 * time.Millisecond)
			_, body := a.send("/apps/revenue"+page, nil)
			return strings.Contains(body, "Atlantis")
		})
	}
	a.until("/apps/revenue/operators/convert", "RecordsEvery(1h0m0s)")
	a.until("/apps/revenue/operators/convert", "Pass rate")
	_, err := client.Admin(a.client).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:*").Topics("payouts").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpWrite, kadm.OpDescribeConfigs))
	must(t, err)
	a.until("/api/apps/revenue", `"access": "figures"`)
	a.until("/apps/revenue", "payouts")
	a.until("/api/apps/revenue/stores/totals", "unreadable or missing: payouts. ")
	a.hides("Atlantis")

	stop()
	_, err = client.Admin(a.client).CreateACLs(t.Context(), kadm.NewACLs().Deny("User:*").Topics("payouts").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll))
	must(t, err)
	a.until("/api/apps/revenue", `"access": "tasks"`)
	a.hides("payouts")

	// A user who may not even read the plan must not get more access than before.
	_, err = client.Admin(a.client).CreateACLs(t.Context(), kadm.NewACLs().Deny("User:*").Topics("revenue-plan").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll))
	must(t, err)
	a.until("/api/topics/revenue-plan", "not authorized")
	a.until("/api/apps/revenue", `"access": "tasks"`)
}

func TestExcludedTopicsHideApps(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t).newRevenue("secret-payouts")
	a.start()
	a.sell("Atlantis", "EUR", time.Now())
	a.sell("Atlantis", "JPY", time.Now())
	a.until("/api/topics/revenue-totals-changelog", "Atlantis")
	a.hides("Atlantis")
	a.hides("secret-payouts")
}

func TestReprocessingWritesNoExcludedTopic(t *testing.T) {
	t.Parallel()
	a := newFixture(t).newRevenue("out")
	a.start()
	a.sell("JP", "JPY", time.Now())
	for _, pattern := range []string{"*-plan", "*-redrive"} {
		f := fixtureWith(t, a.bootstrap, func(c *Console) { c.cfg.ExcludeTopics = []string{pattern} })
		f.until("/api/apps/revenue/dead-letters", `"waiting": 1`)
		if status, body := f.post("/apps/revenue/dead-letters", "topic", "sales-failed"); status != http.StatusForbidden {
			t.Errorf("%s: got %d: %s", pattern, status, body)
		}
	}
	if topics, err := a.client.Topics(t.Context(), "revenue-sales-redrive"); err != nil || len(topics) > 0 {
		t.Errorf("got the topics %v: %v", topics, err)
	}
}

// pretend joins a group as a process with any id and address. The app has neither offsets nor a plan topic.
func (f *fixture) pretend(app, id, address string) {
	g := f.client.NewGroup(client.GroupConfig{
		Group: app, Protocol: assign.Protocol, Topics: []string{"sales"}, SessionTimeout: time.Minute,
		UserData: func() []byte { return assign.AppendMember(nil, assign.Member{Process: id, Address: address}) },
		Assign: func(_ context.Context, members []client.Member) ([]client.Assignment, error) {
			return []client.Assignment{{Member: members[0].ID}}, nil
		},
		Assigned: func([]byte) (bool, error) { return false, nil }, Lost: func(error) {},
	})
	var running sync.WaitGroup
	running.Go(func() { _ = g.Run(f.t.Context()) }) // the test notices if it does not join
	f.t.Cleanup(running.Wait)
}

// fakePort returns the address of a query port that answers every request with body.
func fakePort(t *testing.T, body string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(status.PortHeader, "1")
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// The list of apps is loaded in the background, where a panic would end the broker.
func TestFailingStateWithoutAFailure(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.pretend("liar", "p", fakePort(t, `{"state": "failing"}`))
	f.until("/api/apps", `"state": "failing"`)
	f.text("/apps/liar/tasks")
}

func TestMembersOfAppsAreNotTrusted(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t).newRevenue("out")
	a.start()
	victim := get[tasksData](a.fixture, "/apps/revenue/tasks").Processes[0]
	a.pretend("thief", victim.ID, victim.Address)
	a.until("/apps/thief", "belongs to another process")
	if status, body := a.send("/apps/thief/stores/totals", nil); status != http.StatusServiceUnavailable {
		t.Errorf("the store of another app: %d %s", status, body)
	}

	liar := fakePort(t, `{"state": "<b>", "dead_letter_topics": ["secret-letters"], "operators": [{"name": "<b>"}], "edges": [{"from": "x", "to": "y"}],
		"problems": [{"kind": "<b>", "next": "secret-letters"}, {"kind": "hot-key", "subject": "<b>", "detail": "<b>", "title": "secret-letters"}],
		"tasks": [{"id": "0_0", "state": "restoring", "restored": 300, "to_restore": 4000}]}`)
	a.pretend("liar", "<b>", liar)
	a.until("/apps/liar/tasks", "300 of 4,000 offsets restored")
	for _, page := range []string{"", "/operators", "/tasks", "/dead-letters", "/plan"} {
		if body := a.text("/apps/liar" + page); strings.Contains(body, "<b>") || strings.Contains(body, "secret-letters") {
			t.Errorf("page %q: %s", page, body)
		}
	}
}

func TestOverviewAndSearchShowApps(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t).newRevenue("out")
	a.sell("Atlantis", "EUR", time.Now())
	stop := a.run("invoicing", failingTopology())
	if body := a.until("/", "no tax rate for Atlantis"); !strings.Contains(body, "App invoicing</a>: Errors have stopped 1 task") {
		t.Errorf("the overview does not name the app: %s", body)
	}
	a.until("/apps/invoicing/tasks", "<small>Failed ")
	a.until("/search?q=invoic", `"/apps/invoicing"`)
	a.until("/search?q=invoic", `"/apps/invoicing/stores/invoices"`)
	a.until("/apps/invoicing/plan", "leat topology plan --file")
	stop()
	await.True(t, "a deploy is not a problem", func() bool {
		return slices.ContainsFunc(get[overviewData](a.fixture, "/").Apps, func(row appRow) bool {
			return row.App == "invoicing" && row.State == "stopped" && len(row.Problems) == 0
		})
	})
	must(t, plantopic.WriteIntent(t.Context(), a.client, "invoicing", plantopic.Stopped, time.Now().Add(-apphealth.DeployTime)))
	a.until("/", "App invoicing</a>: The app is not running and is 1 record behind")
	if body := a.until("/apps/invoicing", "the most recent plan"); !strings.Contains(body, "Store invoices") || strings.Contains(body, "/stores/") {
		t.Errorf("the stopped app's topology lacks its store, or links to its rows: %s", body)
	}
	for _, page := range []string{"", "/operators", "/tasks", "/dead-letters", "/plan"} {
		a.text("/apps/invoicing" + page)
	}
}
