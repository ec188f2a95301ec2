package brokertest_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

// configureGroup sets configurations of a group, a name and a value each.
func configureGroup(t *testing.T, c *kgo.Client, group string, pairs ...string) error {
	t.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for pair := range slices.Chunk(pairs, 2) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = append(r.Resources, resource)
	return kerr.ErrorForCode(ask[*kmsg.IncrementalAlterConfigsResponse](t, c, r).Resources[0].ErrorCode)
}

// The error codes are those of Apache Kafka 4.4.
func TestGroupConfigs(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "other nodes learn of a configuration a moment later")
	b := brokertest.Start(t)
	c := newClient(t, b)
	for _, test := range []struct {
		group, name, value string
		want               error
	}{
		{"g", "consumer.session.timeout.ms", " 50000", nil},
		{"g", "share.auto.offset.reset", "earliest", nil},
		{"g", "consumer.session.timeout.ms", "1000", kerr.InvalidConfig},
		{"g", "consumer.heartbeat.interval.ms", "20000", kerr.InvalidConfig},
		{"g", "consumer.heartbeat.interval.ms", "x", kerr.InvalidConfig},
		{"g", "unknown", "1", kerr.InvalidConfig},
		{"", "consumer.session.timeout.ms", "50000", kerr.InvalidRequest},
	} {
		if err := configureGroup(t, c, test.group, test.name, test.value); err != test.want {
			t.Errorf("%+v: %v", test, err)
		}
	}
	b.Stop()
	b.Restart()
	describe := kmsg.NewPtrDescribeConfigsRequest()
	for _, group := range []string{"g", "other"} {
		describe.Resources = append(describe.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{"consumer.session.timeout.ms"}})
	}
	for _, r := range ask[*kmsg.DescribeConfigsResponse](t, c, describe).Resources {
		want := map[string]string{"g": "50000 GROUP_CONFIG", "other": "45000 DEFAULT_CONFIG"}[r.ResourceName]
		if got := *r.Configs[0].Value + " " + r.Configs[0].Source.String(); got != want {
			t.Errorf("group %s: got %s, want %s", r.ResourceName, got, want)
		}
	}
}

// A member gets the heartbeat interval of its group, and is removed after its session timeout instead of the broker's 45 seconds.
func TestGroupConfigsSetTheTimesOfMembers(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "other nodes learn of a configuration a moment later")
	b := brokertest.Start(t, brokertest.Set("group.consumer.min.session.timeout.ms", "1"), brokertest.Set("group.consumer.min.heartbeat.interval.ms", "1"))
	c := newClient(t, b)
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Group = "g"
	beat.MemberID = "member"
	beat.RebalanceTimeoutMillis = 60_000
	beat.SubscribedTopicNames = []string{"orders"}
	beat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	var joined *kmsg.ConsumerGroupHeartbeatResponse
	await.True(t, "the coordinator has loaded", func() bool { // kgo doesn't retry this request
		joined = ask[*kmsg.ConsumerGroupHeartbeatResponse](t, c, beat)
		return !kerr.IsRetriable(kerr.ErrorForCode(joined.ErrorCode))
	})
	if joined.ErrorCode != 0 || joined.HeartbeatIntervalMillis != 5000 {
		t.Fatalf("%+v", joined)
	}
	if err := configureGroup(t, c, "g", "consumer.session.timeout.ms", "200"); err != kerr.InvalidConfig {
		t.Errorf("a session that is shorter than the heartbeat interval: %v", err)
	}
	if err := configureGroup(t, c, "g", "consumer.session.timeout.ms", "200", "consumer.heartbeat.interval.ms", "50"); err != nil {
		t.Fatal(err)
	}
	beat.MemberEpoch = joined.MemberEpoch
	if again := ask[*kmsg.ConsumerGroupHeartbeatResponse](t, c, beat); again.ErrorCode != 0 || again.HeartbeatIntervalMillis != 50 {
		t.Fatalf("%+v", again)
	}
	// it ends before the broker's session
	describe := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}
	ctx := testContext(t)
	await.True(t, "the member is removed", func() bool {
		described, err := describe.RequestWith(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		return described.Groups[0].State == "Empty"
	})
}
