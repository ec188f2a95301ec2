package broker

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/broker/internal/cluster/node"
)

func TestInvalidListeners(t *testing.T) {
	const oauth = "listeners=SASL_PLAINTEXT://127.0.0.1:0 sasl.enabled.mechanisms=OAUTHBEARER sasl.oauthbearer.expected.issuer=i "
	for _, c := range [][2]string{
		{"listeners=admin://h:1 listener.security.protocol.map=ADMIN:PLAINTEXT", "ADMIN is reserved"},
		{"listeners=" + node.InterNode + "://h:1", "must be a list of NAME"},
		{"listeners=C://h:1 controller.listener.names=c", "every node needs a listener"},
		{"listeners=OTHER://h:1", "OTHER has no protocol"},
		{"listeners=h:1,SSL://:2 advertised.listeners=h:1", "all interfaces"},
		{"advertised.listeners=SSL://h:1", "no listener SSL"},
		{"listener.name.typo.ssl.client.auth=required", "no such listener"},
		{"listener.name.a.plain.sasl.jaas.conf=hunter2", "unknown setting"},
		{"listener.name.a.plain.sasl.jaas.config=user_alice=hunter2", "passwords from JAAS"},
		{"ssl.keystore.pasword=hunter2", "unknown setting"},
		{"ssl.keystore.key=hunter2", "only from files"},
		{"listener.name.a.ssl.cipher.suites=TLS_AES_256_GCM_SHA384", "cannot be restricted"},
		{"listeners=SASL_PLAINTEXT://127.0.0.1:0 sasl.enabled.mechanisms=PLAIN,GSSAPI", "no Kerberos"},
		{"listeners=SSL://127.0.0.1:0 ssl.keystore.location=k ssl.keystore.type=JKS", "only PEM"},
		{"bootstrap.expect=3 security.inter.broker.protocol=SASL_SSL", "without encryption"},
		{"bootstrap.expect=3 inter.broker.listener.name=b listener.security.protocol.map=B:SSL", "without encryption"},
		{"gossip.encryption.keys=hunter2", "unknown setting"},
		{"listeners=SSL://127.0.0.1:0", "needs a certificate"},
		{"listeners=SSL://127.0.0.1:0 ssl.keystore.location=k ssl.client.auth=required", "ssl.truststore.location"},
		{oauth, "expected.audience"},
		{oauth + "sasl.oauthbearer.expected.audience=a sasl.oauthbearer.jwks.endpoint.url=http://example.com", "https:"},
	} {
		config := testConfig()
		err := config.SetFrom(strings.NewReader(strings.ReplaceAll(c[0], " ", "\n")))
		if err == nil {
			_, err = Start(t.Context(), config)
		}
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

// boundTo is a listener that has only an address.
type boundTo struct {
	net.Listener
	ip string
}

func (l boundTo) Addr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(l.ip), Port: 1} }

func TestOpenListenersCauseOneWarning(t *testing.T) {
	var log strings.Builder
	b := &Broker{logger: zerolog.New(&log)}
	add := func(name, ip string, p *login.Policy) {
		b.listeners = append(b.listeners, &clientListener{endpoint: endpoint{name: name}, socket: boundTo{ip: ip}, policy: p})
	}
	sasl := []string{login.Plain}
	add("LOCAL", "127.0.0.1", nil)
	add("PASSWORD", "10.0.0.1", &login.Policy{TLS: &tls.Config{}, Mechanisms: sasl})
	add("CERTIFICATE", "10.0.0.1", &login.Policy{TLS: &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert}})
	b.warnIfOpen()
	add("A", "0.0.0.0", nil)
	add("B", "10.0.0.1", &login.Policy{Mechanisms: sasl})
	add("C", "10.0.0.1", &login.Policy{TLS: &tls.Config{ClientAuth: tls.VerifyClientCertIfGiven}})
	b.warnIfOpen()
	const want = `"A://0.0.0.0:1 has no encryption and no login; B://10.0.0.1:1 has no encryption; C://10.0.0.1:1 has no login"`
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
		t.Errorf("got %s, want one line with %s", got, want)
	}
}
