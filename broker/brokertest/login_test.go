package brokertest_test

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
)

const alicePlain = "\x00alice\x00alice-secret"

func (s *secured) dial(address string) net.Conn {
	c, err := net.Dial("tcp", address)
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// hungUp reports whether the broker closes a connection without sending anything.
func hungUp(c net.Conn) bool {
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	n, err := c.Read(make([]byte, 1))
	return n == 0 && !errors.Is(err, os.ErrDeadlineExceeded)
}

func TestListeners(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	b := s.start("PLAINTEXT", "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,outside://127.0.0.1:0",
		"listener.security.protocol.map=OUTSIDE:SASL_SSL")
	createTopic(t, b, "t", 1, nil)
	large := bytes.Repeat([]byte("record "), 30_000)
	for name, opts := range map[string][]kgo.Opt{"PLAINTEXT": nil, "SSL": s.as("alice")[:1], "SASL_PLAINTEXT": s.as("alice")[1:], "OUTSIDE": s.as("alice")} {
		address := b.Running().ListenerAddr(name)
		c := s.client(address, append(opts, kgo.ConsumeTopics("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		s.must(c.ProduceSync(testContext(t), &kgo.Record{Topic: "t", Value: large}).FirstErr())
		if got := poll(t, c, 1)[0][0]; !bytes.Equal(got.Value, large) {
			t.Errorf("%s: the record has changed", name)
		}
		cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(testContext(t), c)
		s.must(err)
		var coordinator kadm.FindCoordinatorResponse
		await.True(t, "there is a coordinator", func() bool {
			coordinator = kadm.NewClient(c).FindGroupCoordinators(testContext(t), "g")["g"]
			return coordinator.Err == nil
		})
		for _, got := range []string{leaderAddress(t, c, "t"), fmt.Sprint(cluster.Brokers[0].Host, ":", cluster.Brokers[0].Port), fmt.Sprint(coordinator.Host, ":", coordinator.Port)} {
			if got != address {
				t.Errorf("%s advertises %s, want %s", name, got, address)
			}
		}
		if err := s.ping(address); (err == nil) != (opts == nil) {
			t.Errorf("%s without TLS and login: %v", name, err)
		}
	}
}

func TestSASLMechanisms(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	b := s.start("SASL_PLAINTEXT")
	check := func(m sasl.Mechanism, want error) {
		t.Helper()
		if err := s.ping(b.Addr(), kgo.SASL(m)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", m.Name(), err, want)
		}
	}
	passwords := func(id, user, password string, want error) {
		t.Helper()
		check(plain.Auth{Zid: id, User: user, Pass: password}.AsMechanism(), want)
		check(scram.Auth{Zid: id, User: user, Pass: password}.AsSha256Mechanism(), want)
		check(scram.Auth{Zid: id, User: user, Pass: password}.AsSha512Mechanism(), want)
	}
	failed := kerr.SaslAuthenticationFailed
	passwords("", "alice", "alice-secret", nil)
	passwords("", "alice", "admin-secret", failed)
	passwords("", "unknown", "alice-secret", failed)
	passwords("admin", "alice", "alice-secret", failed)
	check(oauth.Auth{Token: s.token("bob", time.Hour), Extensions: map[string]string{"a": "b"}}.AsMechanism(), nil)
	check(oauth.Auth{Token: s.token("bob", time.Hour), Zid: "admin"}.AsMechanism(), failed)
	check(oauth.Auth{Token: s.token("bob", -time.Hour)}.AsMechanism(), failed)

	// The file of initial users does not undo changes.
	admin := kadm.NewClient(s.client(b.Addr(), s.as("admin")[1:]...))
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		s.setPassword(admin, "a=b,c", m, "pä ss")
		_, err := admin.AlterUserSCRAMs(testContext(t), []kadm.DeleteSCRAM{{User: "alice", Mechanism: m}}, nil)
		s.must(err)
	}
	b.Restart()
	passwords("", "a=b,c", "pä ss", nil)
	passwords("", "alice", "alice-secret", failed)
}

func TestNothingIsServedBeforeLogin(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	address := s.start("SASL_PLAINTEXT").Addr()
	for key := range int16(kmsg.MaxKey + 1) {
		request := kmsg.RequestForKey(key)
		if request == nil || kmsg.Key(key) == kmsg.ApiVersions || kmsg.Key(key) == kmsg.SASLHandshake {
			continue
		}
		for version := range request.MaxVersion() + 1 {
			request.SetVersion(version)
			c := s.dial(address)
			_, _ = c.Write(encode(request))
			if !hungUp(c) {
				t.Errorf("%s version %d was served", kmsg.NameForKey(key), version)
			}
			c.Close()
		}
	}
	for _, c := range []struct {
		mechanism, message string
		want               error
	}{{"GSSAPI", "", kerr.UnsupportedSaslMechanism}, {"PLAIN", alicePlain + "x", kerr.SaslAuthenticationFailed}, {"SCRAM-SHA-256", "n,,n=alice,r=half", nil}} {
		conn := s.dial(address)
		_, err := logInOn(conn, c.mechanism, c.message)
		_, _ = conn.Write(encode(&kmsg.MetadataRequest{Version: 1}))
		if !errors.Is(err, c.want) || !hungUp(conn) {
			t.Errorf("%s: got %v, want %v and no metadata", c.mechanism, err, c.want)
		}
	}
}

func TestSASLHandshakeVersion0(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	address := s.start("SASL_PLAINTEXT").Addr()
	for message, valid := range map[string]bool{alicePlain: true, alicePlain + "x": false} {
		c := s.dial(address)
		_, err := askOn(c, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		s.must(err)
		_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
		_, _ = io.ReadFull(c, make([]byte, 4))
		if _, err := askOn(c, &kmsg.MetadataRequest{Version: 1}); (err == nil) != valid {
			t.Errorf("after %q: %v", message, err)
		}
	}
}

func TestReauthentication(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	b := s.start("PLAINTEXT", "listeners=NEVER://127.0.0.1:0,HOUR://127.0.0.1:0,SHORT://127.0.0.1:0",
		"listener.security.protocol.map=NEVER:SASL_PLAINTEXT,HOUR:SASL_PLAINTEXT,SHORT:SASL_PLAINTEXT", "sasl.oauthbearer.clock.skew.seconds=0",
		"listener.name.hour.connections.max.reauth.ms=3600000", "listener.name.short.connections.max.reauth.ms=20")
	logIn := func(listener string, want time.Duration) net.Conn {
		c := s.dial(b.Running().ListenerAddr(listener))
		if got, err := logInOn(c, "PLAIN", alicePlain); err != nil || got != want {
			t.Fatalf("%s: session of %v, %v; want %v", listener, got, err, want)
		}
		return c
	}
	served := func(c net.Conn) bool {
		_, err := askOn(c, &kmsg.MetadataRequest{Version: 1})
		return err == nil
	}
	if _, err := logInOn(logIn("NEVER", 0), "PLAIN", alicePlain); !errors.Is(err, kerr.IllegalSaslState) {
		t.Errorf("second login without an expiry: %v", err)
	}
	short := logIn("SHORT", 20*time.Millisecond)
	await.True(t, "the session ends", func() bool { return !served(short) })
	for n, again := range [][2]string{{"PLAIN", alicePlain}, {"PLAIN", alicePlain + "x"}, {"PLAIN", "\x00admin\x00admin-secret"},
		{"OAUTHBEARER", bearerMessage(s.token("alice", time.Hour))}} {
		c := logIn("HOUR", time.Hour)
		if _, err := logInOn(c, again[0], again[1]); (err == nil) != (n == 0) || served(c) != (n == 0) {
			t.Errorf("second login with %q: %v", again, err)
		}
	}
	c := s.dial(b.Running().ListenerAddr("HOUR"))
	for _, valid := range []time.Duration{10 * time.Minute, 2 * time.Hour} {
		got, err := logInOn(c, "OAUTHBEARER", bearerMessage(s.token("bob", valid)))
		if want := min(valid, time.Hour); err != nil || got > want || got < want-time.Minute {
			t.Errorf("token for %v: session of %v, %v", valid, got, err)
		}
	}
}

func TestClientCertificates(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	b := s.start("SSL", "listeners=REQUESTED://127.0.0.1:0,REQUIRED://127.0.0.1:0,EITHER://127.0.0.1:0,BOTH://127.0.0.1:0",
		"listener.security.protocol.map=REQUESTED:SSL,REQUIRED:SSL,EITHER:SASL_SSL,BOTH:SASL_SSL", "ssl.client.auth=required",
		"listener.name.requested.ssl.client.auth=requested", "listener.name.either.ssl.client.auth=sufficient",
		"listener.name.both.ssl.client.auth=required", "listener.name.required.ssl.enabled.protocols=TLSv1.3")
	none := s.tls("")
	valid := s.tls("bob")
	unmapped := s.tls("bob2")
	foreign := s.tls("")
	old := s.tls("bob")
	other := newSecured(t).tls("bob")
	foreign.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &other.Certificates[0], nil }
	old.MaxVersion = tls.VersionTLS12
	for n, c := range []struct {
		listener     string
		tls          *tls.Config
		password, ok bool
	}{
		{"REQUESTED", none, false, true}, {"REQUESTED", old, false, true}, {"REQUESTED", foreign, false, false},
		{"REQUIRED", valid, false, true}, {"REQUIRED", none, false, false}, {"REQUIRED", unmapped, false, false}, {"REQUIRED", old, false, false},
		{"EITHER", valid, false, true}, {"EITHER", none, true, true}, {"EITHER", none, false, false}, {"EITHER", foreign, false, false},
		{"BOTH", valid, true, true}, {"BOTH", valid, false, false}, {"BOTH", none, true, false},
	} {
		conn := tls.Client(s.dial(b.Running().ListenerAddr(c.listener)), c.tls)
		if c.password {
			_, _ = logInOn(conn, "PLAIN", alicePlain)
		}
		if _, err := askOn(conn, &kmsg.MetadataRequest{Version: 1}); (err == nil) != c.ok {
			t.Errorf("case %d on %s: %v", n, c.listener, err)
		}
	}
}

func TestMetadataTopicHasNoCredentials(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	c := s.client(s.start("PLAINTEXT").Addr(), kgo.ConsumeTopics(metadata.ClusterTopic))
	for seen := 0; seen < 4; {
		for _, r := range poll(t, c, 1)[0] {
			changes, err := metadata.Decode(r.Value)
			s.must(err)
			for _, change := range changes {
				if c, ok := change.(*metadata.CredentialChange); ok {
					seen++
					if len(c.Salt)+len(c.StoredKey)+len(c.ServerKey) > 0 {
						t.Errorf("a client read %s", r.Value)
					}
				}
			}
		}
	}
}
