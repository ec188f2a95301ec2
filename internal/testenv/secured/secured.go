// Package secured starts clusters that demand a login and check permissions, on Leat or on Apache Kafka.
package secured

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// Every cluster has these two super users. Admin runs commands, and Tester writes input and checks results.
const (
	Admin  = "admin"
	Tester = "tester"
)

const (
	password   = "secret"
	authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	superUsers = "User:" + Admin + ";User:" + Tester
)

// Options returns the options of a Leat broker that has some further users, without any permissions.
func Options(t testing.TB, users ...string) []brokertest.Option {
	var lines strings.Builder
	for _, user := range append([]string{Admin, Tester}, users...) {
		fmt.Fprintf(&lines, "%s=%s\n", user, password)
	}
	return []brokertest.Option{
		brokertest.Set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"), brokertest.Set("sasl.enabled.mechanisms", "PLAIN"),
		brokertest.Set("sasl.initial.users.file", writeFile(t, "users", lines.String())),
		brokertest.Set("authorizer.class.name", authorizer), brokertest.Set("super.users", superUsers),
	}
}

// StartKafka starts an Apache Kafka node that has some further users, and returns its address. See [thirdparty.StartKafka].
func StartKafka(t testing.TB, users []string, settings ...string) (address string) {
	t.Helper()
	logins := fmt.Sprintf("org.apache.kafka.common.security.plain.PlainLoginModule required username=%q password=%q", Admin, password)
	for _, user := range append([]string{Admin, Tester}, users...) {
		logins += fmt.Sprintf(" user_%s=%q", user, password)
	}
	address = brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), append([]string{
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=" + logins + ";",
		"authorizer.class.name=" + authorizer, "super.users=" + superUsers + ";User:ANONYMOUS", // the controller has no login
	}, settings...)...)
	return address
}

// Login returns a user's credentials.
func Login(user string) sasl.Mechanism { return plain.Auth{User: user, Pass: password}.AsMechanism() }

// Properties writes a user's credentials to a file for --command-config, and returns its path.
func Properties(t testing.TB, user string) string {
	return writeFile(t, "client.properties", fmt.Sprintf("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		"sasl.jaas.config=M required username=%s password=%s;", user, password))
}

// Apply does what the kafka-acls.sh commands in the output of `leat topology acls` would do. It returns once the
// permissions are in effect.
func Apply(t testing.TB, c *client.Client, printed string) {
	t.Helper()
	request := kmsg.NewPtrCreateACLsRequest()
	for line := range strings.Lines(printed) {
		if arguments, isCommand := strings.CutPrefix(line, "kafka-acls.sh "); isCommand {
			request.Creations = append(request.Creations, parseCommand(t, strings.Fields(arguments))...)
		}
	}
	if len(request.Creations) == 0 {
		t.Fatalf("this grants nothing:\n%s", printed)
	}
	_, err := c.Request(t.Context(), request)
	must(t, err)
	await.True(t, "the broker knows the permissions", func() bool {
		known := ACLs(t, c)
		return !slices.ContainsFunc(request.Creations, func(a kmsg.CreateACLsRequestCreation) bool {
			return !slices.Contains(known, ACL{
				Principal: a.Principal, Host: a.Host, Type: a.ResourceType, Name: a.ResourceName, Pattern: a.ResourcePatternType,
				Operation: a.Operation, Permission: a.PermissionType,
			})
		})
	})
}

// parseCommand returns the ACLs that kafka-acls.sh would add. No argument may contain a space.
func parseCommand(t testing.TB, arguments []string) (acls []kmsg.CreateACLsRequestCreation) {
	common := kmsg.NewCreateACLsRequestCreation()
	common.Host = "*"
	common.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	common.PermissionType = kmsg.ACLPermissionTypeAllow
	var operations []kmsg.ACLOperation
	names := map[kmsg.ACLResourceType][]string{}
	for i, argument := range arguments {
		value := strings.Trim(arguments[min(i+1, len(arguments)-1)], "'")
		flag, isFlag := strings.CutPrefix(argument, "--")
		if !isFlag {
			continue
		}
		switch flag {
		case "add", "bootstrap-server", "command-config":
		case "allow-principal":
			common.Principal = value
		case "deny-principal":
			common.Principal = value
			common.PermissionType = kmsg.ACLPermissionTypeDeny
		case "resource-pattern-type":
			must(t, common.ResourcePatternType.UnmarshalText([]byte(value)))
		case "operation":
			operation, err := kmsg.ParseACLOperation(value)
			must(t, err)
			operations = append(operations, operation)
		case "cluster":
			names[kmsg.ACLResourceTypeCluster] = []string{"kafka-cluster"}
		default:
			resource, err := kmsg.ParseACLResourceType(flag)
			must(t, err)
			names[resource] = append(names[resource], value)
		}
	}
	for common.ResourceType = range names {
		for _, common.ResourceName = range names[common.ResourceType] {
			for _, common.Operation = range operations {
				acls = append(acls, common)
			}
		}
	}
	return acls
}

// ACL is one entry in a cluster's list of permissions.
type ACL struct {
	Principal, Host, Name string
	Type                  kmsg.ACLResourceType
	Pattern               kmsg.ACLResourcePatternType
	Operation             kmsg.ACLOperation
	Permission            kmsg.ACLPermissionType
}

// ACLs returns all of a cluster's ACLs.
func ACLs(t testing.TB, c *client.Client) (all []ACL) {
	t.Helper()
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType = kmsg.ACLResourceTypeAny
	request.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	request.Operation = kmsg.ACLOperationAny
	request.PermissionType = kmsg.ACLPermissionTypeAny
	response, err := request.RequestWith(t.Context(), c)
	must(t, err)
	must(t, kerr.ErrorForCode(response.ErrorCode))
	for _, r := range response.Resources {
		for _, a := range r.ACLs {
			all = append(all, ACL{a.Principal, a.Host, r.ResourceName, r.ResourceType, r.ResourcePatternType, a.Operation, a.PermissionType})
		}
	}
	return all
}

// Denials returns the lines in a Leat broker's audit.log.file that record a denied request of a user.
func Denials(t testing.TB, auditFile, user string) (denials []string) {
	t.Helper()
	content, err := os.ReadFile(auditFile)
	must(t, err)
	for line := range bytes.Lines(content) {
		var entry struct{ Audit, Principal string }
		must(t, json.Unmarshal(line, &entry))
		if entry.Audit == "denied" && entry.Principal == "User:"+user {
			denials = append(denials, string(line))
		}
	}
	return denials
}

func writeFile(t testing.TB, name, content string) (path string) {
	path = filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
