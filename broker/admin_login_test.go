package broker

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	model "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// A starting node still has the passwords from before it stopped.
func TestAdminPortDistrustsOldPasswords(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("admin=secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for protocol, starting := range map[string]int{"SASL_PLAINTEXT": http.StatusServiceUnavailable, plaintext: http.StatusOK} {
		config := testConfig()
		config.Admin = "127.0.0.1:0"
		config.tuning.AdminProtocol = protocol
		config.tuning.SASL.InitialUsers = users
		config.AdminHandler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		b := mustStart(t, config)
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for ready, private := range map[bool]int{false: starting, true: http.StatusOK} {
			b.ready.Store(ready)
			_, metrics := get(t, "http://admin:secret@"+b.AdminAddr()+"/metrics")
			if withheld := metrics == "# TYPE leat_ready gauge\nleat_ready 0\n"; withheld != (private != http.StatusOK) {
				t.Errorf("%s, ready %t: the metrics are\n%s", protocol, ready, metrics)
			}
			for path, want := range map[string]int{"/": private, "/healthz": http.StatusOK} {
				response, err := client.Get("http://admin:secret@" + b.AdminAddr() + path)
				if err != nil {
					t.Fatal(err)
				}
				response.Body.Close()
				if response.StatusCode != want {
					t.Errorf("%s, ready %t, %s: got %d, want %d", protocol, ready, path, response.StatusCode, want)
				}
			}
		}
	}
}

func TestControllerIsReadyWithCurrentPasswords(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("admin=secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	first, second := testConfig(), testConfig()
	first.Gossip = "127.0.0.1:0"
	first.tuning.SASL.InitialUsers = users
	second.Gossip = "127.0.0.1:0"
	second.Join = []string{mustStart(t, first).GossipAddr()}
	second.Listen = "SASL_PLAINTEXT://127.0.0.1:0"
	second.Roles = []string{ControllerRole}
	if mustStart(t, second).node.Log.Image().CredentialCount() == 0 {
		t.Error("the controller accepts logins before it has the passwords of the cluster")
	}
}

func TestAdminPortReportsDroppedConnections(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	var logged atomic.Bool
	config := testConfig()
	config.Admin = "127.0.0.1:0"
	config.Logger = zerolog.New(nil).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if strings.Contains(message, "too many connections") {
			logged.Store(true)
		}
	}))
	b := mustStart(t, config)
	await.True(t, "the broker logs a dropped connection", func() bool {
		for range 10 {
			conn, err := net.Dial("tcp", b.AdminAddr())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
		}
		return logged.Load()
	})
	var m model.Metric
	if err := b.metrics.limited.WithLabelValues("admin.listener").Write(&m); err != nil || m.Counter.GetValue() == 0 {
		t.Errorf("the connection is not counted: %v", err)
	}
}

// mustStart starts a broker that stops at the end of the test.
func mustStart(t *testing.T, config Config) *Broker {
	t.Helper()
	b, err := Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}
