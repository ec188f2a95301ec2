package broker

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"
)

// startWithFile starts a broker with the settings of a file, and returns it with the warnings of its start.
func startWithFile(t *testing.T, file string) (*Broker, string) {
	t.Helper()
	var log lockedText
	logger := zerolog.New(&log).Level(zerolog.WarnLevel)
	config := testConfig()
	config.Logger = logger
	if err := config.SetFrom(strings.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	b, err := Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b, log.String()
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// TestEverySettingOfKafka starts a broker with all settings of Kafka at their defaults.
func TestEverySettingOfKafka(t *testing.T) {
	file, err := os.ReadFile("testdata/kafka-4.4-broker.properties")
	if err != nil {
		t.Fatal(err)
	}
	_, warnings := startWithFile(t, string(file)+"listeners=127.0.0.1:0\nlog.dirs=data\n")
	for _, name := range []string{"replica.fetch.max.bytes", "queued.max.requests", "controlled.shutdown.enable", "log.preallocate"} {
		if !strings.Contains(warnings, name) {
			t.Errorf("no warning says that %s has no effect", name)
		}
	}
	for line := range strings.Lines(string(file)) {
		if name, ok := strings.CutSuffix(line, "=\n"); ok && name[0] == '#' { // a setting without a default
			if err := new(Config).Set(name[1:], "1"); err != nil && strings.Contains(err.Error(), "unknown setting") {
				t.Error(err)
			}
		}
	}
}

func TestAUsualFileOfKafka(t *testing.T) {
	b, warnings := startWithFile(t, `
listeners=CONTROLLER://:9093,INTERNAL://127.0.0.1:0,EXTERNAL://127.0.0.1:0
advertised.listeners=CONTROLLER://localhost:9093,EXTERNAL://kafka.example.com:9092
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:SASL_PLAINTEXT
listener.name.controller.ssl.client.auth=none
listener.name.external.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.external.scram-sha-512.connections.max.reauth.ms=3600000
listener.name.external.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="admin" password="hunter2";
listener.name.external.max.connections=100
connections.max.idle.ms=-1
replica.selector.class=
inter.broker.protocol.version=3.9`)
	if b.ListenerAddr("CONTROLLER") != "" || b.ListenerAddr("INTERNAL") == "" || b.ListenerAddr("EXTERNAL") != "kafka.example.com:9092" {
		t.Errorf("the listeners are %q, %q and %q", b.ListenerAddr("CONTROLLER"), b.ListenerAddr("INTERNAL"), b.ListenerAddr("EXTERNAL"))
	}
	if !strings.Contains(warnings, "scram-sha-512.sasl.jaas.config") || strings.Contains(warnings, "hunter2") {
		t.Errorf("the warnings must name the JAAS setting without its password:\n%s", warnings)
	}
	for _, s := range b.cfg.describe() {
		if strings.Contains(s.Value, "hunter2") {
			t.Errorf("DescribeConfigs shows the password in %s", s.Name)
		}
	}
}
