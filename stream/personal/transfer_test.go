package personal

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
)

func export(t *testing.T, config stream.Config) string {
	t.Helper()
	var out strings.Builder
	_, err := Export(t.Context(), config, "people", &out)
	must(t, err)
	return out.String()
}

func importAll(t *testing.T, config stream.Config, exports ...string) error {
	_, err := Import(t.Context(), config, "people", strings.NewReader(strings.Join(exports, "")))
	return err
}

func deleteTopics(t *testing.T, c *client.Client, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		must(t, c.AlterConfigs(t.Context(), client.TopicResource(topic), map[string]string{"leat.protected": "false"}))
	}
	must(t, offline.DeleteTopics(t.Context(), c, topics...))
}

func TestStaleCopyBringsNobodyBack(t *testing.T) {
	config := inMemory(t)
	v := open(t, config, EraseWithin(time.Hour))
	ada, err := v.SealUnique(t.Context(), "ada", "shared@example.com")
	must(t, err)
	stale := export(t, config)
	must(t, v.Erase(t.Context(), "ada"))
	bob, err := v.SealUnique(t.Context(), "bob", "shared@example.com")
	must(t, err)

	deleteTopics(t, v.topic.Client, "people")
	must(t, v.topic.Client.CreateTopics(t.Context(), client.NewTopic{Name: "people", Partitions: 3, Replication: -1}))
	if _, err := OpenVault(t.Context(), config, "people"); !errors.Is(err, stream.ErrTopicLost) {
		t.Fatalf("open the replaced topic: got %v", err)
	}
	current := export(t, config)
	expect(t, v, bob.Data, "", stream.ErrTopicLost)
	v.Close()
	if err := importAll(t, config, stale); !strings.Contains(fmt.Sprint(err), "repeat later erasures") {
		t.Fatalf("import only the stale copy: got %v", err)
	}
	must(t, importAll(t, config, stale, current, stale))
	if added, err := Import(t.Context(), config, "people", strings.NewReader(stale)); added != 0 || err != nil {
		t.Errorf("the stale copy has added %d records (%v)", added, err)
	}

	v = open(t, config, EraseWithin(time.Hour))
	expect(t, v, ada.Data, "", ErrErased)
	expect(t, v, bob.Data, "shared@example.com", nil)
	if key, err := v.KeyOf(t.Context(), "shared@example.com"); key != bob.Key || err != nil {
		t.Errorf("the unique key is %q (%v), want %q", key, err, bob.Key)
	}
}

func TestImportIntoAVaultThatHasStartedAfresh(t *testing.T) {
	config := inMemory(t)
	old := open(t, config)
	ada := seal(t, old, "ada", "Ada")
	seal(t, old, "bob", "Bob")
	deleteTopics(t, old.topic.Client, "people", "people-vault-catalog")
	fresh := open(t, config)
	bob := seal(t, fresh, "bob", "Robert")

	rescued := export(t, config)
	if err := importAll(t, config, rescued); !strings.Contains(fmt.Sprint(err), `"bob", have two different keys`) {
		t.Fatalf("got %v", err)
	}
	config.AcceptLostRecords = true
	must(t, importAll(t, config, rescued))
	expect(t, fresh, ada, "Ada", nil)
	expect(t, open(t, config), bob, "Robert", nil)
}

func TestStaleCopyIsRefusedAfterATotalDeletion(t *testing.T) {
	config := inMemory(t)
	v := open(t, config)
	ada := seal(t, v, "ada", "Ada")
	stale := export(t, config)
	deleteTopics(t, v.topic.Client, "people", "people-vault-catalog")
	v.Close()
	for _, topic := range []string{"absent", "created by a new process"} {
		if err := importAll(t, config, stale); !strings.Contains(fmt.Sprint(err), "repeat later erasures") {
			t.Fatalf("the topic is %s: got %v", topic, err)
		}
		v = open(t, config)
	}
	config.AcceptLostRecords = true
	must(t, importAll(t, config, stale))
	expect(t, v, ada, "Ada", nil)
}

func TestNewestRecordsAreRecoveredAfterABrokerRestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(dir), brokertest.Set("node.id", "1")) // the ID keeps it a single broker
	config := stream.Config{Bootstrap: []string{b.Addr()}}
	v := open(t, config)
	ada := seal(t, v, "ada", "Ada")
	b.Stop()
	must(t, os.CopyFS(backup, os.DirFS(dir)))
	b.Restart()
	must(t, v.Erase(t.Context(), "ada"))
	bob := seal(t, v, "bob", "Bob")
	b.Stop()
	must(t, os.RemoveAll(dir))
	must(t, os.CopyFS(dir, os.DirFS(backup)))
	b.Restart()
	await.True(t, "the vault notices the loss", func() bool { return v.topic.Check(t.Context()) != nil })

	fresh := open(t, config)
	for i := range 10 { // the topic grows beyond its previous end
		seal(t, fresh, fmt.Sprint(i), "Eve")
	}
	rescued := export(t, config)
	expect(t, v, bob, "", stream.ErrTopicLost)
	v.Close()
	must(t, importAll(t, config, rescued))
	expect(t, fresh, bob, "Bob", nil)
	expect(t, fresh, ada, "", ErrErased)
}

func TestVaultIgnoresAddedPartitions(t *testing.T) {
	config := inMemory(t)
	old := open(t, config)
	ada := seal(t, old, "ada", "Ada")
	must(t, old.topic.Client.AddPartitions(t.Context(), 8, "people"))
	v := open(t, config)
	expect(t, v, ada, "Ada", nil)
	for i := range 5 {
		expect(t, old, seal(t, v, fmt.Sprint(i), "Eve"), "Eve", nil)
	}
}

func TestRecoveryNeedsNoAccessToTheCatalog(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("allow.everyone.if.no.acl.found", "true"),
		brokertest.Set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
	config := stream.Config{Bootstrap: []string{b.Addr()}}
	v := open(t, config)
	ada := seal(t, v, "ada", "Ada")
	deny := kadm.NewACLs().Deny("User:*").Topics("people-vault-catalog").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := client.Admin(v.topic.Client).CreateACLs(t.Context(), deny)
	must(t, err)
	await.True(t, "the catalog is forbidden", func() bool {
		_, err := v.topic.Client.Topics(t.Context(), "people-vault-catalog")
		return errors.Is(err, client.ErrNotAuthorized)
	})
	deleteTopics(t, v.topic.Client, "people")
	must(t, importAll(t, config, export(t, config)))
	expect(t, open(t, config), ada, "Ada", nil)
}
