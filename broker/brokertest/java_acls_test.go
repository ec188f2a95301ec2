package brokertest_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// TestKafkaToolsForACLsAndQuotas runs kafka-acls.sh and kafka-configs.sh, and Java clients with the
// permissions that the first one grants.
func TestKafkaToolsForACLsAndQuotas(t *testing.T) {
	thirdparty.Test(t)
	address := startWithACLs(t)
	const tools = "org.apache.kafka.tools."
	const acls, configs = tools + "AclCommand ", tools + "ConfigCommand "
	for _, step := range []struct {
		user, command, want string
		fails               bool
	}{
		{"admin", acls + "--add --allow-principal User:alice --producer --consumer --topic shop- --group shop- --resource-pattern-type prefixed", "Adding ACLs", false},
		{"admin", acls + "--list --topic shop-orders --resource-pattern-type match", `name=shop-, patternType=PREFIXED(?s:.*)User:alice, host=\*, operation=WRITE`, false},
		{"alice", acls + "--list", "ClusterAuthorizationException", true},
		{"admin", configs + "--alter --user alice --client-defaults --add-config producer_byte_rate=1024,consumer_byte_rate=2048,controller_mutation_rate=1.5", "Completed updating", false},
		{"alice", tools + "ConsoleProducer --topic shop-orders", "", false},
		{"alice", tools + "consumer.ConsoleConsumer --topic shop-orders --group shop-g --from-beginning --max-messages 1", "(?m)^hello$", false},
		{"admin", configs + "--alter --user alice --client-defaults --delete-config producer_byte_rate,consumer_byte_rate", "Completed updating", false},
		{"admin", configs + "--describe --entity-type users --entity-type clients", `(?m)'alice', the default client-id are controller_mutation_rate=1.5$`, false},
		{"admin", configs + "--alter --ip 192.0.2.1 --add-config connection_creation_rate=5", "Completed updating", false},
		{"admin", configs + "--describe --entity-type ips", `'192.0.2.1' are connection_creation_rate=5`, false},
		{"admin", configs + "--alter --user bob --add-config request_percentage=12.5", "Completed updating", false},
		{"admin", configs + "--alter --broker 1 --add-config max.connections.per.ip=500", "Completed updating", false},
		{"admin", configs + "--alter --broker-logger 1 --add-config root=DEBUG", "Completed updating", false},
		{"admin", configs + "--describe --broker-logger 1", "root=DEBUG", false},
		{"admin", acls + "--remove --force --topic shop- --resource-pattern-type prefixed", "", false},
		{"alice", tools + "TopicCommand --describe --topic shop-orders", "does not exist|TopicAuthorizationException", true},
	} {
		file := filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required username="`+step.user+`" password="password";`), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := kafkaTool(t, "hello\n", append(strings.Fields(step.command), "--bootstrap-server", address, "--command-config", file)...)
		if (err != nil) != step.fails || !regexp.MustCompile(step.want).MatchString(out) {
			t.Errorf("%s: %v\n%s", step.command, err, out)
		}
	}
}
