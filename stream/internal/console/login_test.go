package console

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// secured returns the options for brokers that have ACLs, the users admin and alice, and a console.
func secured(t *testing.T) []brokertest.Option {
	users := filepath.Join(t.TempDir(), "users")
	must(t, os.WriteFile(users, []byte("admin=admin-password\nalice=alice-password\n"), 0o600))
	return []brokertest.Option{brokertest.Set("super.users", "User:admin"), brokertest.Configure(func(cfg *broker.Config) {
		c, err := New(Config{Visitor: AdminCaller})
		must(t, err)
		c.partTimeout = loadTimeout
		t.Cleanup(c.Close)
		cfg.Listen = "SASL_PLAINTEXT://" + cfg.Listen
		cfg.Admin = "127.0.0.1:0"
		cfg.AdminHandler = c
		must(t, cfg.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
		must(t, cfg.Set("sasl.initial.users.file", users))
	})}
}

func TestLoginAndACLsApplyOnAllBrokers(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, secured(t)...)
	cl, err := client.New(client.Config{Bootstrap: cluster.Addrs(), SASL: scram.Auth{User: "admin", Pass: "admin-password"}.AsSha512Mechanism()})
	must(t, err)
	defer cl.Close()
	as := func(login string) *fixture {
		return &fixture{t: t, bootstrap: cluster.Addrs(), client: cl, url: "http://" + login + cluster.Node(0).Running().AdminAddr()}
	}
	admin, alice := as("admin:admin-password@"), as("alice:alice-password@")
	for topic, operation := range map[string]kadm.ACLOperation{"readable": kadm.OpRead, "listed": kadm.OpDescribe} {
		_, err := client.Admin(cl).CreateACLs(t.Context(), kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).
			Allow("User:alice").AllowHosts("127.0.0.1").Operations(operation))
		must(t, err)
	}
	for _, topic := range []string{"readable", "listed", "hidden"} {
		admin.topic(topic, 4) // each broker leads a partition, and knows the ACLs before it knows the topic
		admin.produce(topic, 8, sampleOrder)
	}
	admin.commit("hidden-group", "readable", 1)

	for _, stranger := range []*fixture{as(""), as("alice:wrong@")} {
		if status, _ := stranger.send("/topics", nil); status != http.StatusUnauthorized {
			t.Errorf("%s: got status %d", stranger.url, status)
		}
	}
	for _, path := range []string{"/topics", "/groups", "/search?q=d", "/topics/readable/partitions"} {
		admin.until(path, "/hidden")
		if page := alice.text(path); strings.Contains(page, "/hidden") {
			t.Errorf("%s shows what alice may not describe: %s", path, page)
		}
	}
	alice.text("/")
	alice.text("/cluster")
	if status, body := alice.send("/api/groups/hidden-group", nil); status != http.StatusForbidden || strings.Contains(body, "shard") {
		t.Errorf("a group that alice may not describe: got %d: %s", status, body)
	}
	if got := alice.values("/topics/readable?"); len(got) != 8 {
		t.Errorf("alice reads %d records, want 8", len(got))
	}
	for _, partition := range []string{"0", "1", "2", "3"} {
		if status, body := alice.send("/api/topics/listed/records/"+partition+"/0", nil); status != http.StatusForbidden {
			t.Errorf("read partition %s: got %d: %s", partition, status, body)
		}
		for user, want := range map[*fixture]int{alice: http.StatusForbidden, admin: http.StatusOK} {
			if status, body := user.post("/topics/readable/produce", "partition", partition); status != want {
				t.Errorf("%s writes to partition %s: got %d: %s", user.url, partition, status, body)
			}
		}
	}
}

func TestOpenAdminPortIsNoWayAroundTheLogin(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, append(secured(t), brokertest.Set("admin.security.protocol", "PLAINTEXT"))...)
	if status, body := (&fixture{t: t, url: b.Running().AdminURL()}).send("/topics", nil); status != http.StatusForbidden {
		t.Errorf("got %d: %s", status, body)
	}
}

func TestPollingCausesNoDenials(t *testing.T) {
	t.Parallel()
	address := brokertest.Start(t, secured(t)...).Running().AdminAddr()
	admin := &fixture{t: t, url: "http://admin:admin-password@" + address}
	alice := &fixture{t: t, url: "http://alice:alice-password@" + address}
	alice.until("/api/", `"state": "up"`)
	admin.until("/api/", `"controller": true`)
	if !strings.Contains(admin.text("/metrics"), "\nleat_authorization_denied_total 0\n") {
		t.Error("the broker has denied a request of the console")
	}
}
