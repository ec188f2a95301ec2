package brokertest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
)

func TestOnlyAnAdministratorLiftsAProtection(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit.log")
	address := startWithACLs(t, "audit.log.file="+file)
	admin, alice := connectAs(t, address, "admin"), connectAs(t, address, "alice")
	id := metadata.UUID(admin.create("events"))
	admin.permit("alice", "allow all topic,group *", "allow alter_configs cluster kafka-cluster")

	alter := func(op kmsg.IncrementalAlterConfigOp, name, value string) *kmsg.IncrementalAlterConfigsRequest {
		return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "events",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
		}}}
	}
	set := func(name, value string) *kmsg.IncrementalAlterConfigsRequest {
		return alter(kmsg.IncrementalAlterConfigOpSet, name, value)
	}
	replace := func(kind kmsg.ConfigResourceType, name string, protections ...string) *kmsg.AlterConfigsRequest {
		resource := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
		resource.Configs = []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}}
		for _, value := range protections {
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: metadata.ProtectedKey, Value: &value})
		}
		return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}}
	}

	alice.refused(set(metadata.ProtectedKey, "false"), 1, "CLUSTER") // it would keep the app from protecting the topic
	alice.succeed(set(metadata.ProtectedKey, "true"), 1)
	for _, value := range []string{"false", "FALSE", " false ", ""} {
		alice.refused(set(metadata.ProtectedKey, value), 1, "CLUSTER")
		alice.refused(replace(kmsg.ConfigResourceTypeTopic, "events", "true", value), 2, "CLUSTER")
	}
	alice.refused(alter(kmsg.IncrementalAlterConfigOpDelete, metadata.ProtectedKey, "true"), 1, "POLICY_VIOLATION")
	alice.refused(alter(kmsg.IncrementalAlterConfigOpSubtract, metadata.ProtectedKey, "true"), 1, "INVALID_CONFIG")
	alice.succeed(replace(kmsg.ConfigResourceTypeTopic, "events"), 2)

	// The metadata log stores the protection as a setting of the group that is named after the topic's ID.
	alice.refused(replace(kmsg.ConfigResourceTypeGroupConfig, id.String(), "false"), 2, "CLUSTER")
	emptied := replace(kmsg.ConfigResourceTypeGroupConfig, id.String())
	emptied.Resources[0].Configs = nil
	alice.exchange(emptied, 2)
	removal := alter(kmsg.IncrementalAlterConfigOpDelete, metadata.ProtectedKey, "true")
	removal.Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	removal.Resources[0].ResourceName = id.String()
	alice.exchange(removal, 1)

	alice.refused(set("retention.ms", "1"), 1, "POLICY_VIOLATION")
	alice.refused(set("retention.bytes", "1"), 1, "POLICY_VIOLATION")
	alice.refused(alter(kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy", "compact"), 1, "POLICY_VIOLATION")
	alice.refused(requestMaker{}.about(kmsg.DeleteRecords, "events"), 2, "POLICY_VIOLATION")
	alice.refused(requestMaker{}.about(kmsg.DeleteTopics, "events"), 1, "POLICY_VIOLATION")
	alice.succeed(set("max.compaction.lag.ms", "1000"), 1) // erasure needs this

	admin.permit("alice", "allow all topic *", "allow alter cluster kafka-cluster")
	alice.succeed(set(metadata.ProtectedKey, "false"), 1)
	alice.succeed(requestMaker{}.about(kmsg.DeleteTopics, "events"), 1)
	await.True(t, "the audit log has the denial and the change", func() bool {
		text, _ := os.ReadFile(file)
		return strings.Contains(string(text), `"operation":"ALTER"`) && strings.Contains(string(text), "SET leat.protected=false")
	})
}
