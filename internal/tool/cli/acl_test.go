package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/clitest"
)

func TestACLAndQuotaCommands(t *testing.T) {
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Configure(func(c *broker.Config) {
		c.NodeID = 1
	}), clitest.EnableACLs, brokertest.Set("super.users", "User:other; User:ANONYMOUS")).Addr())
	for _, step := range [][2]string{ // a command, and the end of its output or of its error
		{"acl add --principal User:CN=a,O=b --operation read,describe-configs --topic orders",
			"HOST User:CN=a,O=b allow read topic literal orders * User:CN=a,O=b allow describe-configs topic literal orders *"},
		{"acl add --principal User:* --deny --operation all --prefixed --topic or --cluster --host 10.0.0.0/8", "deny all cluster literal kafka-cluster 10.0.0.0/8"},
		{"acl list --topic order", "HOST User:* deny all topic prefixed or 10.0.0.0/8"},
		{"acl remove --principal User:*", "no ACL matches: `leat acl list` shows all ACLs"},
		{"acl remove --principal User:* --deny", "kafka-cluster 10.0.0.0/8"},
		{"acl remove --topic orders --operation read", "HOST User:CN=a,O=b allow read topic literal orders *"},
		{"acl remove", "give --principal or a resource"},
		{"acl add --principal a --operation read --topic t", "use User:a"},
		{"acl add --principal User:a --topic t", "--transactional-id and --cluster"},
		{"acl add --principal User:a --operation eat --topic t", "idempotent-write or all"},
		{"acl add --principal User:a --operation read --topic t*", "a name without '*'"},
		{"acl add --principal User:a --operation read --topic t --host localhost", "use an IP address"},
		{"acl list", "HOST User:CN=a,O=b allow describe-configs topic literal orders *"},
		{"quota set --user User:a --default-client-id producer_byte_rate=1MiB controller_mutation_rate=0.5", "for user=a client-id=<default>"},
		{"quota set --ip 0:0:0:0:0:0:0:2 connection_creation_rate=5", "0:2"},
		{"quota remove --user a --default-client-id controller_mutation_rate", "<default>"},
		{"quota list", "SECOND ip=::2 connection_creation_rate 5 user=a client-id=<default> producer_byte_rate 1048576"},
		{"quota list --default-user", "PER SECOND"},
		{"quota set --user a request_rate=5", "or controller_mutation_rate"},
		{"quota set --user a controller_mutation_rate=NaN", "use a number above 0"},
		{"quota set producer_byte_rate=5", "--default-user"},
	} {
		out, err := l.Try(t.Context(), "", strings.Fields(step[0])...)
		if err != nil {
			out = err.Error()
		}
		if !strings.HasSuffix(strings.Join(strings.Fields(out), " "), step[1]) {
			t.Errorf("leat %s: want the end %q, got\n%s", step[0], step[1], out)
		}
	}
}
