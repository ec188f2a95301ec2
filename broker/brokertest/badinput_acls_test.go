package brokertest_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func init() {
	badInputClass("huge ACL lists", func(a *attack) {
		sendHugeLists(a, 100_000, func(from, to int) kmsg.Request {
			request := &kmsg.CreateACLsRequest{}
			for i := from; i < to; i++ { // every check of the bystander must search among them
				acl := []string{"allow read topic bystander", "deny all topic *", fmt.Sprintf("allow write topic bystande%d+", i)}[i%3]
				request.Creations = append(request.Creations, aclsOf(fmt.Sprint(i), acl).Creations...)
			}
			return request
		})
	})
	badInputClass("huge quota lists", func(a *attack) {
		sendHugeLists(a, 25_000, func(from, to int) kmsg.Request {
			request := &kmsg.AlterClientQuotasRequest{}
			for i := from; i < to; i++ {
				request.Entries = append(request.Entries, quotaEntry(fmt.Sprint("user=", i), "producer_byte_rate", 1000))
			}
			return request
		})
	})
	badInputClass("denied requests", sendDeniedRequests)
}

// startWithACLs starts a broker that checks the ACLs of the bystander, and returns an administrator.
func (a *attack) startWithACLs() *wireConn {
	a.start(append(slices.Clone(aclSettings), "allow.everyone.if.no.acl.found=true"), "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="password";`)
	admin := connectAs(a.t, a.address, "admin")
	admin.permit("bob", "allow all topic,cluster *")
	return admin
}

// sendHugeLists sends a list that is too long, and then adds items until the cluster is full.
func sendHugeLists(a *attack, limit int, list func(from, to int) kmsg.Request) {
	admin, alice := a.startWithACLs(), connectAs(a.t, a.address, "alice")
	a.allow(sized(0, 64<<20)) // the lists have fixed limits
	const step = 1000
	huge := list(0, sized(10_001, 30_000))
	var requests []kmsg.Request
	for i := range sized(2, limit/step+5) {
		requests = append(requests, list(i*step, (i+1)*step))
	}
	a.measure(func() {
		if err := wire.ErrorOf(alice.exchange(huge, 1)); err != kerr.ClusterAuthorizationFailed {
			a.t.Errorf("a huge request without the permission: %v", err)
		}
		if wire.ErrorOf(admin.exchange(huge, 1)) != kerr.PolicyViolation {
			a.t.Error("a huge request was not refused")
		}
		stored := 0
		for _, request := range requests {
			if wire.ErrorOf(admin.exchange(request, 1)) == nil {
				stored += step
			}
		}
		a.note = fmt.Sprint(stored, " stored")
		if stored < sized(2*step, limit-step) || stored > limit {
			a.t.Error(a.note)
		}
	})
}

func sendDeniedRequests(a *attack) {
	a.startWithACLs()
	alice := connectAs(a.t, a.address, "alice")
	sent := 0
	a.measure(func() {
		a.flood(1, func(int) {
			for range 200 {
				sent++
				if _, err := alice.request(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(fmt.Sprint("topic-", sent))}}}, 1); err != nil {
					a.t.Error(err)
					return
				}
			}
		})
		lines := strings.Count(a.log(), "request denied")
		a.note = fmt.Sprintf("%d lines for %d denials", lines, sent)
		if lines == 0 || lines > 40 {
			a.t.Error(a.note)
		}
	})
}
