package brokertest_test

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// startForQuotas starts a broker whose quotas allow a burst of one second. All users may do
// everything.
func startForQuotas(t *testing.T) (address string, admin *wireConn) {
	address = startWithACLs(t, "quota.window.num=2", "allow.everyone.if.no.acl.found=true")
	return address, connectAs(t, address, "admin")
}

// dataRequests creates a topic, and returns requests that each move size bytes, by their quota.
func dataRequests(admin *wireConn, size int) map[string]kmsg.Request {
	ids := requestMaker{"data": admin.create("data")}
	produce := ids.about(kmsg.Produce, "data").(*kmsg.ProduceRequest)
	fetch := ids.about(kmsg.Fetch, "data").(*kmsg.FetchRequest)
	produce.Topics[0].Partitions[0].Records = batchOfSize(size, false)
	fetch.Version = 12
	fetch.MaxBytes = 1
	admin.succeed(produce, 12)
	return map[string]kmsg.Request{"producer_byte_rate": produce, "consumer_byte_rate": fetch}
}

// TestQuotasHoldAgainstRudeClients uses clients that ignore the throttle time.
func TestQuotasHoldAgainstRudeClients(t *testing.T) {
	t.Parallel()
	const (
		size     = 10_000
		requests = 13
		rate     = 100_000
	)
	const least = ((requests-1)*size - rate) * time.Second / rate
	address, admin := startForQuotas(t)
	for quota, request := range dataRequests(admin, size) {
		admin.succeed(quotaRequest("user", quota, rate), 1)
		began := time.Now()
		alice := connectAs(t, address, "alice")
		go alice.Write(bytes.Repeat(encode(request), requests)) // after an error, responses are missing
		for range requests {
			if _, err := alice.answer(request); err != nil {
				t.Fatal(err)
			}
		}
		pipelined := time.Since(began)
		began = time.Now()
		for range requests {
			connectAs(t, address, "bob").succeed(request, 12)
		}
		if reconnecting := time.Since(began); min(pipelined, reconnecting) < least {
			t.Errorf("%s: %v in a pipeline and %v with new connections, want at least %v", quota, pipelined, reconnecting, least)
		}
	}
}

func throttleOf(response kmsg.Response) time.Duration {
	millis, _ := response.(kmsg.ThrottleResponse).Throttle()
	return time.Duration(millis) * time.Millisecond
}

// waitsUntilRaised checks that a request gets its response only after admin has raised a quota of
// alice.
func waitsUntilRaised(t *testing.T, alice, admin *wireConn, request kmsg.Request, quota string) {
	t.Helper()
	if _, err := alice.Write(encode(request)); err != nil {
		t.Fatal(err)
	}
	if _, err := alice.receive(50 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s: the request did not wait: %v", quota, err)
	}
	admin.succeed(quotaRequest("user=alice", quota, 1e9), 1)
	if _, err := alice.answer(request); err != nil {
		t.Fatal(err)
	}
}

func TestThrottleTime(t *testing.T) {
	t.Parallel()
	address, admin := startForQuotas(t)
	alice := connectAs(t, address, "alice")
	for quota, request := range dataRequests(admin, 10_000) {
		admin.succeed(quotaRequest("user=alice", quota, 10), 1)
		if got := throttleOf(alice.succeed(request, 12)); got < 999*time.Second || got > 1020*time.Second {
			t.Errorf("%s: throttle time %v", quota, got)
		}
		if got := throttleOf(admin.succeed(request, 12)); got != 0 {
			t.Errorf("%s: throttle time %v for another user", quota, got)
		}
		waitsUntilRaised(t, alice, admin, request, quota)
	}
}

func TestMutationQuota(t *testing.T) {
	t.Parallel()
	address, admin := startForQuotas(t)
	alice := connectAs(t, address, "alice")
	admin.succeed(quotaRequest("user=alice", "controller_mutation_rate", 0.001), 1)
	var ids requestMaker
	create := ids.about(kmsg.CreateTopics, "a", "b").(*kmsg.CreateTopicsRequest)
	alice.succeed(create, 7) // validation is free, and so is a failure
	alice.refused(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "a", NumPartitions: 9, ReplicationFactor: 9}}}, 7, "INVALID_REPLICATION_FACTOR")
	create.ValidateOnly = false
	if r := alice.exchange(create, 7).(*kmsg.CreateTopicsResponse); r.Topics[0].ErrorCode != 0 || r.Topics[1].ErrorCode != kerr.ThrottlingQuotaExceeded.Code ||
		throttleOf(r) < 900*time.Second || throttleOf(r) > 990*time.Second {
		t.Fatalf("two topics: %+v", r)
	}
	alice.refused(ids.about(kmsg.DeleteTopics, "a"), 5, "THROTTLING")
	alice.refused(ids.about(kmsg.DeleteTopics, "a"), 6, "THROTTLING")
	alice.refused(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 2}}}, 3, "THROTTLING")
	alice.refused(ids.about(kmsg.Metadata, "automatic"), 1, "UNKNOWN_TOPIC")
	admin.create("later")
	admin.refused(ids.about(kmsg.Metadata, "automatic"), 9, "UNKNOWN_TOPIC")
	create.Version = 5
	waitsUntilRaised(t, alice, admin, create, "controller_mutation_rate")
	admin.succeed(ids.about(kmsg.Metadata, "b"), 9)
}

func TestConnectionRateQuota(t *testing.T) {
	t.Parallel()
	address, admin := startForQuotas(t)
	admin.succeed(quotaRequest("ip=127.0.0.1", "connection_creation_rate", 2), 1)
	began := time.Now()
	served := 0
	var conns []*wireConn
	for range 30 {
		conns = append(conns, connectAs(t, address, ""))
	}
	for _, c := range conns {
		if _, err := c.request(&kmsg.ApiVersionsRequest{}, 0); err == nil {
			served++
		}
	}
	if took := time.Since(began); served < 3 || float64(served) > 2+2*took.Seconds() {
		t.Errorf("%d connections were served in %v", served, took)
	}
}

func TestRequestQuota(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	address, admin := startForQuotas(t)
	alice := connectAs(t, address, "alice")
	requests := dataRequests(admin, 100)
	requests["all topics"] = &kmsg.MetadataRequest{}
	requests["groups"] = &kmsg.ListGroupsRequest{}
	const tiny = 0.00001 // less than a request in each second
	for name, request := range requests {
		throttle := func(c *wireConn) time.Duration { return throttleOf(c.succeed(request, min(request.MaxVersion(), 12))) }
		admin.succeed(quotaRequest("user=alice", "request_percentage", tiny), 1)
		var got time.Duration
		await.True(t, name+" is throttled", func() bool {
			got = throttle(alice)
			return got > 0
		})
		if other := throttle(admin); got > time.Second || other != 0 {
			t.Errorf("%s: throttle time %v, and %v for another user", name, got, other)
		}
		admin.succeed(quotaRequest("user=alice", "request_percentage", 1000), 1)
		await.True(t, name+" is within the raised quota", func() bool { return throttle(alice) == 0 })
	}

	admin.succeed(quotaRequest("user=bob", "request_percentage", tiny), 1)
	bob := connectAs(t, address, "bob")
	request := &kmsg.MetadataRequest{}
	var began time.Time
	await.True(t, "bob is throttled", func() bool {
		began = time.Now()
		return throttleOf(bob.succeed(request, 12)) > 0
	})
	connectAs(t, address, "bob").succeed(request, 12)
	if time.Since(began) < 900*time.Millisecond {
		t.Errorf("a client that reconnects instead of waiting needed only %v", time.Since(began))
	}
}
