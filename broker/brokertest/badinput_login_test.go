package brokertest_test

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func init() {
	badInputClass("connection floods before login", floodBeforeLogin)
	badInputClass("failed login floods", floodFailedLogins)
	badInputClass("oversized SASL tokens", sendOversizedTokens)
	badInputClass("forged JWTs", sendForgedTokens)
	badInputClass("TLS handshake floods", floodHandshakes)
}

// startSecured starts a broker with SASL_SSL. Small runs share the machine, so their logins get more time.
func (a *attack) startSecured(settings ...string) *secured {
	s := newSecured(a.t)
	a.start(s.settings("SASL_SSL", append(settings, sized([]string{"login.max.cpu.percent=100", "login.timeout.ms=60000"}, nil)...)...),
		"security.protocol=SASL_SSL", "ssl.truststore.type=PEM", "ssl.truststore.location="+s.files.TrustStore, "sasl.mechanism=SCRAM-SHA-256",
		`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="admin-secret";`)
	return s
}

// floodLogins calls try with new TLS connections, while another client must be able to log in.
func (a *attack) floodLogins(s *secured, try func(*tls.Conn)) {
	config := s.tls("")
	honest := s.as("alice")
	// The attacker shares the processors with the broker, so it saves work and spreads its handshakes.
	config.InsecureSkipVerify = true
	pace := time.Tick(2 * time.Millisecond)
	var count atomic.Int64
	var slowest time.Duration
	a.measure(func() {
		a.flood(sized(4, 200), func(n int) {
			if n == 0 {
				time.Sleep(sized(0, 200*time.Millisecond))
				began := time.Now()
				if err := s.ping(a.address, honest...); err != nil {
					a.t.Errorf("an honest client cannot log in: %v", err)
				}
				slowest = max(slowest, time.Since(began))
				return
			}
			<-pace
			c := tls.Client(a.dial().Conn, config)
			defer c.Close()
			try(c)
			count.Add(1)
		})
		a.note = fmt.Sprintf("%d connections, slowest honest login %v", count.Load(), slowest.Round(time.Millisecond))
	})
	if n := strings.Count(a.log(), "login failed"); n > 50 {
		a.t.Errorf("the broker logged %d failures", n)
	}
}

// floodBeforeLogin opens more connections than the broker allows. Each stops within its first TLS record.
func floodBeforeLogin(a *attack) {
	if attackerIP().String() == "127.0.0.1" {
		a.t.Skip("the attacker needs its own address")
	}
	small := []string{"login.max.connections=8", "max.connections=40", "login.timeout.ms=600000"}
	s := a.startSecured(sized(small, []string{"max.connections=2000"})...)
	a.allow(sized(0, 64<<20)) // for the connections
	record := append([]byte{22, 3, 1, 0x40, 0}, make([]byte, 16_000)...)
	a.measure(func() {
		var open atomic.Int32
		for range sized(60, 5000) {
			c := a.dial()
			_, _ = c.Write(record)
			time.Sleep(500 * time.Microsecond)
			if !slow.FullSize() {
				open.Add(1)
				go func() { // ends with the connection
					_, _ = io.Copy(io.Discard, c)
					open.Add(-1)
				}()
			}
		}
		a.awaitLog("login.max.connections")
		// A broker that was not scheduled for a moment accepts many connections at once. Until it has closed them, they
		// can fill the small max.connections.
		await.True(a.t, "the broker closes the excess connections", func() bool { return open.Load() <= 8 })
		a.must(s.ping(a.address, s.as("alice")...))
	})
}

func (a *attack) awaitLog(text string) {
	await.True(a.t, "the broker logs "+text, func() bool { return strings.Contains(a.log(), text) })
}

// floodRefused sends a login that must fail, and whose secret must not reach the log.
func (a *attack) floodRefused(s *secured, mechanism, message, secret string) {
	a.floodLogins(s, func(c *tls.Conn) {
		if _, err := logInOn(c, mechanism, message); err == nil || (!slow.FullSize() && !errors.Is(err, kerr.SaslAuthenticationFailed)) {
			a.t.Errorf("got %v, want a failed login", err)
		}
	})
	a.awaitLog("login failed")
	if strings.Contains(a.log(), secret) {
		a.t.Error("the log contains the secret")
	}
}

func floodFailedLogins(a *attack) {
	a.floodRefused(a.startSecured(), "PLAIN", "\x00alice\x00a-guess", "a-guess")
}

func sendForgedTokens(a *attack) {
	token := newSecured(a.t).token(strings.Repeat("admin", 4000), time.Hour)
	a.floodRefused(a.startSecured(), "OAUTHBEARER", bearerMessage(token), token[len(token)-40:])
}

func sendOversizedTokens(a *attack) {
	frame := append(binary.BigEndian.AppendUint32(nil, 5<<20), make([]byte, 64<<10)...)
	frame[5] = byte(kmsg.SASLAuthenticate)
	a.floodLogins(a.startSecured(), func(c *tls.Conn) {
		_, _ = askOn(c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})
		_, _ = c.Write(frame)
		if !hungUp(c) {
			a.t.Error("the broker waits for the rest of the token")
		}
	})
	a.awaitLog("sasl.server.max.receive.size")
}

func floodHandshakes(a *attack) {
	a.floodLogins(a.startSecured(), func(c *tls.Conn) { _ = c.Handshake() })
}
