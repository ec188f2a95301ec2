package brokertest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

var saslMechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}

// startWithTopics starts a broker with SASL_SSL and a topic for each mechanism.
func (s *secured) startWithTopics(settings ...string) (address string) {
	b := s.start("SASL_SSL", settings...)
	c := s.client(b.Addr(), s.as("admin")...)
	defer c.Close()
	_, err := kadm.NewClient(c).CreateTopics(s.t.Context(), 1, 1, nil, saslMechanisms...)
	s.must(err)
	return b.Addr()
}

// saramaLogin provides what sarama leaves to its users: tokens and the messages of SCRAM.
type saramaLogin struct {
	mechanism, token string
	session          sasl.Session
	first            []byte
	done             bool
}

func (l *saramaLogin) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: l.token}, nil
}
func (l *saramaLogin) Done() bool { return l.done }

func (l *saramaLogin) Begin(user, password, _ string) (err error) {
	m := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	if m.Name() != l.mechanism {
		m = scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
	}
	l.session, l.first, err = m.Authenticate(context.Background(), "")
	return err
}

func (l *saramaLogin) Step(challenge string) (_ string, err error) {
	message := l.first
	if challenge != "" {
		l.done, message, err = l.session.Challenge([]byte(challenge))
	}
	return string(message), err
}

func TestSaramaOverSASLSSL(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	address := s.startWithTopics()
	for version, mechanisms := range [][]string{saslMechanisms[:2], saslMechanisms} {
		for _, mechanism := range mechanisms {
			config := saramaConfig()
			config.Net.TLS.Enable = true
			config.Net.TLS.Config = s.tls("")
			config.ApiVersionsRequest = version > 0
			config.Consumer.MaxWaitTime = 5 * time.Millisecond
			l := &config.Net.SASL
			l.Enable = true
			l.Version = int16(version)
			l.Mechanism = sarama.SASLMechanism(mechanism)
			l.User = "alice"
			l.Password = "alice-secret"
			l.TokenProvider = &saramaLogin{token: s.token("alice", time.Hour)}
			l.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaLogin{mechanism: mechanism} }
			client, err := sarama.NewClient([]string{address}, config)
			s.must(err)
			producer, err := sarama.NewSyncProducer([]string{address}, config)
			s.must(err)
			_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: mechanism, Value: sarama.StringEncoder("hello")})
			s.must(err)
			consumer, err := sarama.NewConsumerFromClient(client)
			s.must(err)
			partition, err := consumer.ConsumePartition(mechanism, 0, offset)
			s.must(err)
			select {
			case <-partition.Messages():
			case <-testContext(t).Done():
				t.Errorf("%s, handshake version %d: no record", mechanism, version)
			}
			s.must(errors.Join(partition.Close(), producer.Close(), client.Close()))
		}
	}
}

// TestClientsOverSASLSSL runs the clients of Java, librdkafka and franz-go, kcat, and kafka-configs.sh.
func TestClientsOverSASLSSL(t *testing.T) {
	jars := thirdparty.KafkaJars(t)
	run := func(t *testing.T, input, want, program string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		c := exec.CommandContext(ctx, program, args...)
		c.Stdin = strings.NewReader(input)
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want %q in:\n%s", program, err, want, tail(out))
		}
	}
	// These programs work for longer than a session lasts, and try one wrong password. Clients hide an
	// expired session by connecting again, so the test reads the audit log.
	for name, command := range map[string][]string{"Java": thirdparty.Java(jars, "testdata/Secured.java"), "librdkafka": {thirdparty.Python(t), "testdata/secured.py"}} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			log := s.write("audit.log", "")
			address := s.startWithTopics("connections.max.reauth.ms=6000", "audit.log.file="+log)
			run(t, "", "all passed", command[0], append(command[1:], address, s.files.TrustStore, s.write("token", s.token("alice", time.Hour)))...)
			if text, _ := os.ReadFile(log); strings.Contains(string(text), "expired") || !strings.Contains(string(text), "wrong password") {
				t.Errorf("audit log:\n%s", text)
			}
		})
	}
	t.Run("kcat", func(t *testing.T) {
		s := newSecured(t)
		address := s.startWithTopics()
		for _, m := range saslMechanisms[:3] {
			args := []string{"-b", address, "-t", m, "-Xsecurity.protocol=SASL_SSL", "-Xssl.ca.location=" + s.files.TrustStore,
				"-Xsasl.mechanism=" + m, "-Xsasl.username=alice", "-Xsasl.password=alice-secret"}
			run(t, "hello\n", "", "kcat", append(args, "-P")...)
			run(t, "", "hello", "kcat", append(args, "-C", "-e")...)
		}
	})
	t.Run("kafka-configs.sh", func(t *testing.T) {
		s := newSecured(t)
		address := s.startWithTopics()
		java := thirdparty.Java(jars, "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", address, "--entity-type", "users", "--entity-name", "bob", "--command-config",
			s.write("client.properties", fmt.Sprintf(`security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="admin-secret";
ssl.truststore.type=PEM
ssl.truststore.location=%s`, s.files.TrustStore)))
		run(t, "", "Completed", java[0], append(java[1:], "--alter", "--add-config", "SCRAM-SHA-256=[iterations=8192,password=bob-secret]")...)
		s.must(s.ping(address, s.as("bob")...))
		run(t, "", "SCRAM-SHA-256=iterations=8192", java[0], append(java[1:], "--describe")...)
		run(t, "", "Completed", java[0], append(java[1:], "--alter", "--delete-config", "SCRAM-SHA-256")...)
		if s.ping(address, s.as("bob")...) == nil {
			t.Error("the deleted user can log in")
		}
	})
	t.Run("franz-go", func(t *testing.T) {
		s := newSecured(t)
		b := s.start("PLAINTEXT", "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0")
		folder, binary := buildTests(t, "github.com/twmb/franz-go", "pkg/kgo", "-vet=off")
		for _, bits := range []string{"256", "512"} {
			out, err := runFranz(folder, binary, append(os.Environ(), "KGO_SEEDS="+b.Addr(), "KGO_TEST_SCRAM=alice:alice-secret:"+bits,
				"KGO_TEST_SCRAM_SEEDS="+b.Running().ListenerAddr("SASL_PLAINTEXT")), "^TestSCRAMAuth", "")
			if err != nil || strings.Count(string(out), "--- PASS") != 2 {
				t.Errorf("%v\n%s", err, tail(out))
			}
		}
	})
}
