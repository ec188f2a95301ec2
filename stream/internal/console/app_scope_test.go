package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// No ACL says what a super user's app may read, but its own console knows the program.
func TestSuperUsersAppSeesItsOwnDeadLetters(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t, brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		brokertest.Set("super.users", "User:ANONYMOUS")).newRevenue("payouts")
	a.start()
	a.sell("Atlantis", "JPY", time.Now())
	a.until("/api/apps/revenue/dead-letters", "no ACL shows that a user of the app may read sales-failed")

	built, err := a.topology(time.Minute).Build()
	must(t, err)
	own := fixtureWith(t, a.bootstrap, func(c *Console) { c.cfg.Program = manifest.New(plan.Open(built), "revenue", nil) })
	own.until("/apps/revenue/dead-letters", "Atlantis")
}

// An administrator visits the pages of an app whose process claims another team's entity and dead letters.
func TestAnAppCannotClaimForeignTopics(t *testing.T) {
	t.Parallel()
	f := newFixture(t, brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
		brokertest.Set("super.users", "User:ANONYMOUS"))
	allow := func(user, topic string, operations ...kadm.ACLOperation) {
		acls := kadm.NewACLs().Allow(user).Topics(topic).ResourcePatternType(kadm.ACLPatternPrefixed).Operations(operations...)
		_, err := client.Admin(f.client).CreateACLs(t.Context(), acls)
		must(t, err)
	}
	allow("User:eve", "team-", kadm.OpAll)
	allow("User:eve", "accounts-events", kadm.OpRead)
	allow("User:bank", "accounts-", kadm.OpAll)
	for _, topic := range []string{"sales", "team-plan", "accounts-events", "accounts-commands", "accounts-replies", "accounts-dead"} {
		f.topic(topic, 1)
	}
	f.produce("accounts-dead", 1, func(int) (int, record.Record) {
		headers := []record.Header{{Key: plan.HeaderOperator}, {Key: plan.HeaderApp, Value: []byte("team")}}
		return 0, record.Record{Value: []byte("Atlantis"), Headers: headers}
	})
	f.produce("accounts-events", 1, func(int) (int, record.Record) { return 0, record.Record{Key: []byte("Atlantis"), Value: []byte("{}")} })
	f.pretend("team", "p", fakePort(t, `{"topics": ["accounts-dead"], "dead_letter_topics": ["accounts-dead"],
		"stores": [{"name": "accounts-history", "kind": "events"}], "parked": {"first": [{"key": "k", "message": {"id": "1"}}]}}`))

	const refusal = "no ACL shows that User:eve may"
	if page := f.until("/api/apps/team/entities/accounts", refusal); strings.Contains(page, "Atlantis") {
		t.Errorf("the page shows the other team's events: %s", page)
	}
	for _, path := range []string{"/apps/team/dead-letters", "/apps/team/saga?correlation=c", "/apps/team/entities/accounts/discard/k/1"} {
		if status, body := f.send("/api"+path, nil); status != http.StatusForbidden || !strings.Contains(body, refusal) {
			t.Errorf("GET %s: %d %s", path, status, body)
		}
	}
	for _, path := range []string{"/apps/team/dead-letters", "/apps/team/entities/accounts/discard/k/1"} {
		if status, body := f.post(path, "topic", "accounts-dead"); status != http.StatusForbidden || !strings.Contains(body, refusal) {
			t.Errorf("POST %s: %d %s", path, status, body)
		}
	}

	allow("User:eve", "accounts-dead", kadm.OpRead)
	f.until("/apps/team/dead-letters", "Atlantis")
}
