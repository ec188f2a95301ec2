package brokertest_test

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestCredentialErrors also passes on the Apache Kafka that LEAT_TEST_KAFKA names.
func TestCredentialErrors(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	address := os.Getenv("LEAT_TEST_KAFKA")
	if address == "" {
		address = s.start("PLAINTEXT").Addr()
	}
	c := s.client(address)
	type deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion
	type upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	set := func(name string, mechanism int8, iterations int32) upsertions {
		return upsertions{{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: make([]byte, 32)}}
	}
	for n, step := range []struct {
		deletions
		upsertions
		want error
	}{
		{nil, set("", 1, 4096), kerr.UnacceptableCredential},
		{nil, set("u", 3, 4096), kerr.UnsupportedSaslMechanism},
		{nil, set("u", 1, 4095), kerr.UnacceptableCredential},
		{nil, set("u", 1, 16385), kerr.UnacceptableCredential},
		{nil, append(set("u", 1, 4096), set("u", 2, 4096)...), kerr.DuplicateResource},
		{deletions{{Name: "u", Mechanism: 1}}, nil, kerr.ResourceNotFound},
		{nil, set("u", 1, 16384), nil},
		{deletions{{Name: "u", Mechanism: 1}}, set("u", 2, 4096), kerr.DuplicateResource},
		{deletions{{Name: "u", Mechanism: 1}}, nil, nil},
	} {
		r, err := (&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: step.deletions, Upsertions: step.upsertions}).RequestWith(testContext(t), c)
		s.must(err)
		if len(r.Results) != 1 || kerr.ErrorForCode(r.Results[0].ErrorCode) != step.want {
			t.Errorf("step %d: got %+v, want %v", n, r.Results, step.want)
		}
	}
	describe := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, want := range []error{kerr.ResourceNotFound, kerr.DuplicateResource} {
		describe.Users = append(describe.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: "unknown"})
		r, err := describe.RequestWith(testContext(t), c)
		s.must(err)
		if len(r.Results) != 1 || kerr.ErrorForCode(r.Results[0].ErrorCode) != want {
			t.Errorf("describe: got %+v, want %v", r.Results, want)
		}
	}
	if _, err := logInOn(s.dial(address), "PLAIN", alicePlain); !errors.Is(err, kerr.IllegalSaslState) {
		t.Errorf("login on a listener without SASL: %v", err)
	}
}

// brokenRequests counts the failed requests and connections that kgo hides by trying again.
type brokenRequests struct{ atomic.Int32 }

func (b *brokenRequests) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	if e.Err() != nil {
		b.Add(1)
	}
}

func (b *brokenRequests) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { b.Add(1) }

// TestRotateCertificatesAndPasswords follows docs/operations/security.md. Meanwhile one client keeps its connections,
// and others connect to every node again and again.
func TestRotateCertificatesAndPasswords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newSecured(t)
	addresses := brokertest.StartCluster(t, 3, append(s.options("SASL_SSL", "ssl.client.auth=sufficient", "broker.session.timeout.ms=60000",
		"broker.heartbeat.interval.ms=250"), brokertest.InMemoryDisk())...).Addrs()
	nextCA, err := certs.NewAuthority()
	s.must(err)
	trustBoth := func(user string) kgo.Opt {
		config := s.tls(user)
		config.RootCAs.AppendCertsFromPEM(nextCA.TrustStore())
		return kgo.DialTLSConfig(config)
	}
	everywhere := func(want error, opts ...kgo.Opt) {
		for _, address := range addresses {
			await.True(t, "the node has the credential", func() bool { return errors.Is(s.ping(address, opts...), want) })
		}
	}
	encrypted, oldCertificate := trustBoth(""), trustBoth("bob")
	oldPassword := kgo.SASL(scram.Auth{User: "alice", Pass: "alice-secret"}.AsSha512Mechanism())
	newPassword := kgo.SASL(scram.Auth{User: "alice", Pass: "new"}.AsSha256Mechanism())
	everywhere(nil, encrypted, oldPassword)
	adminPassword := s.as("admin")[1]
	admin := kadm.NewClient(s.client(addresses[0], encrypted, adminPassword))
	_, err = admin.CreateTopic(testContext(t), 3, 3, nil, "t")
	s.must(err)
	var broken brokenRequests
	steady := s.client(addresses[1], encrypted, adminPassword, kgo.WithHooks(&broken), kgo.ConnIdleTimeout(10*time.Minute),
		kgo.ConsumeTopics("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))

	var deployed atomic.Pointer[[][]kgo.Opt]
	deployed.Store(&[][]kgo.Opt{{encrypted, oldPassword}, {oldCertificate}})
	var records, rounds atomic.Int32
	var load sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for ; running.Err() == nil; time.Sleep(time.Millisecond) {
			if err := steady.ProduceSync(testContext(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
				t.Errorf("produce: %v", err)
			}
			records.Add(1)
		}
	})
	load.Go(func() {
		for ; running.Err() == nil; rounds.Add(1) {
			for _, opts := range *deployed.Load() {
				if err := s.ping(addresses[rounds.Load()%3], opts...); err != nil {
					t.Errorf("new connection: %v", err)
				}
			}
		}
	})
	settle := func() {
		n, m := rounds.Load(), records.Load()
		await.True(t, "every node has served clients", func() bool { return rounds.Load() > n+3 && records.Load() > m+3 })
	}
	settle()

	s.write("ca.pem", string(s.ca.TrustStore())+string(nextCA.TrustStore()))
	s.ca = nextCA
	keyStore, err := s.ca.Issue(brokerCertificate)
	s.must(err)
	s.write("keystore.pem", string(keyStore))
	s.setPassword(admin, "alice", kadm.ScramSha256, "new")
	everywhere(nil, encrypted, newPassword)
	settle()

	// The new certificate comes with a trust store of only the new authority.
	deployed.Store(&[][]kgo.Opt{{encrypted, newPassword}, {kgo.DialTLSConfig(s.tls("bob"))}})
	settle()

	s.write("ca.pem", string(s.ca.TrustStore()))
	s.setPassword(admin, "alice", kadm.ScramSha512, "new")
	everywhere(kerr.SaslAuthenticationFailed, encrypted, oldPassword)
	if s.ping(addresses[0], oldCertificate) == nil {
		t.Error("the old certificate still works")
	}
	settle()
	stop()
	load.Wait()
	poll(t, steady, int(records.Load()))
	if broken.Load() > 0 {
		t.Errorf("%d requests or connections failed", broken.Load())
	}
}
