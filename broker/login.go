package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/scram"
	"github.com/leatlog/leat/internal/security/certs"
)

// logins holds the state that all listeners share.
type logins struct {
	gate           *login.Gate
	attempts       *prometheus.CounterVec
	keySetFailures prometheus.Counter
	passwords      bool // whether any listener or the admin port accepts passwords
}

func newLogins(s loginSettings, registry *prometheus.Registry) logins {
	l := logins{
		gate: login.NewGate(s.gateLimits()),
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "leat", Name: "logins_total",
			Help: "Number of logins by result: ok, failed, or limited if there were too many or one took too long."}, []string{"listener", "result"}),
		keySetFailures: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "leat", Name: "jwks_failures_total", Help: "Number of failed attempts to load the token signing keys."}),
	}
	registry.MustRegister(l.attempts, l.keySetFailures, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "leat", Name: "logins_pending",
		Help: "Connections whose TLS handshake or login is not complete."}, func() float64 { return float64(l.gate.Pending()) }))
	return l
}

// newPolicy returns the login policy of a listener, or nil for PLAINTEXT.
func (b *Broker) newPolicy(listener, protocol string) (p *login.Policy, err error) {
	if protocol == plaintext {
		return nil, nil
	}
	c := b.cfg
	ownAuth := false
	for _, o := range c.overrides {
		if o.listener == listener {
			_, _ = o.apply(&c) // can't fail: setOverride has already validated the override
			ownAuth = ownAuth || o.name == "ssl.client.auth"
		}
	}
	auth := strings.ToLower(c.tuning.TLS.ClientAuth)
	asksForCertificate := auth == "requested" || auth == "required"
	if protocol == "SASL_SSL" && !ownAuth && asksForCertificate { // as in Kafka, SASL_SSL honors only the per-listener setting (KIP-684)
		b.logger.Warn().Str("listener", listener).Msg("ssl.client.auth has no effect on a SASL_SSL listener: set " + override{listener: listener, name: "ssl.client.auth"}.fullName())
		auth = "none"
	}
	p = &login.Policy{CertificateSuffices: auth == "sufficient", Session: c.tuning.SASL.Session, Report: b.loginReporter(listener),
		Gate: b.logins.gate, MessageBytes: int(c.tuning.SASL.MessageBytes), FailureDelay: c.tuning.Login.FailureDelay,
		Credential: func(user string, m scram.Mechanism) (scram.Credential, bool) {
			return b.node.Log.Image().Credential(user, m)
		}}
	p.Rules, err = login.ParseRules(c.tuning.TLS.PrincipalRules)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(protocol, "SASL") {
		p.Mechanisms = c.tuning.SASL.Mechanisms
		if slices.Contains(p.Mechanisms, kerberos) {
			return nil, invalid("sasl.enabled.mechanisms", strings.Join(p.Mechanisms, ","), "Leat has no Kerberos: remove GSSAPI for listener "+listener)
		}
		b.logins.passwords = b.logins.passwords || p.Passwords()
	}
	if strings.HasSuffix(protocol, "SSL") {
		clients := tls.VerifyClientCertIfGiven
		if auth == "none" {
			clients = tls.NoClientCert
		} else if auth == "required" || (p.CertificateSuffices && p.Mechanisms == nil) {
			clients = tls.RequireAndVerifyClientCert
		}
		p.TLS, err = b.newTLS(listener, c.tuning.TLS, clients)
	}
	if err == nil && slices.Contains(p.Mechanisms, login.OAuthBearer) {
		p.Tokens, err = b.newTokens(c.tuning.SASL)
	}
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", listener, err)
	}
	return p, nil
}

func (b *Broker) newTLS(listener string, s tlsSettings, clients tls.ClientAuthType) (*tls.Config, error) {
	switch {
	case s.KeyStore == "":
		return nil, invalid("ssl.keystore.location", "", "TLS needs a certificate: create one with `leat cert init`")
	case s.keyStoreType != "PEM":
		return nil, invalid("ssl.keystore.type", s.keyStoreType, "Leat reads only PEM: convert the store with keytool and `openssl pkcs12 -nodes`")
	case s.TrustStore != "" && s.trustStoreType != "PEM":
		return nil, invalid("ssl.truststore.type", s.trustStoreType, "Leat reads only PEM: export the certificates with `keytool -list -rfc`")
	case s.TrustStore == "" && clients != tls.NoClientCert:
		return nil, invalid("ssl.client.auth", s.ClientAuth, "set ssl.truststore.location to the authorities that sign client certificates")
	}
	store, err := certs.Open(certs.Files{KeyStore: s.KeyStore, Key: s.Key, TrustStore: s.TrustStore}, b.logger)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	b.metrics.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "leat", Name: "listener_certificate_expiry_timestamp_seconds",
		Help: "Unix time at which the certificate of a listener expires.", ConstLabels: prometheus.Labels{"listener": listener}},
		func() float64 { return float64(store.Expiry().Unix()) }))
	config := store.Server(clients)
	if !slices.Contains(s.Versions, "TLSv1.2") {
		config.MinVersion = tls.VersionTLS13
	}
	if !slices.Contains(s.Versions, "TLSv1.3") {
		config.MaxVersion = tls.VersionTLS12
	}
	return config, nil
}

func (b *Broker) newTokens(s saslSettings) (*login.Tokens, error) {
	if s.Issuer == "" || len(s.Audiences) == 0 {
		return nil, invalid("sasl.enabled.mechanisms", login.OAuthBearer,
			"tokens for other services would be accepted: set sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience")
	}
	keys, err := login.NewKeySet(s.KeySet, func(err error) {
		b.logins.keySetFailures.Inc()
		b.logger.Error().Err(err).Msg("cannot load the keys that sign tokens, so tokens with new keys are refused: check sasl.oauthbearer.jwks.endpoint.url")
	})
	if err != nil {
		return nil, fmt.Errorf("%w: sasl.oauthbearer.jwks.endpoint.url: %w", ErrConfig, err)
	}
	stop := background.Go(context.Background(), func(ctx context.Context) { keys.Refresh(ctx, s.KeySetRefresh) })
	b.started("keys of tokens", neverFails(stop))
	return &login.Tokens{Keys: keys, Issuer: s.Issuer, Audiences: s.Audiences, UserClaim: s.UserClaim, Skew: s.ClockSkew}, nil
}

// loginReporter returns the function that counts the logins on a listener and audits those that fail.
func (b *Broker) loginReporter(listener string) func(login.Attempt) {
	count := func(result string) prometheus.Counter { return b.logins.attempts.WithLabelValues(listener, result) }
	ok := count("ok")
	failed := count("failed")
	limited := count("limited")
	return func(a login.Attempt) {
		switch {
		case a.Err == nil:
			ok.Inc()
			return
		case errors.Is(a.Err, login.ErrCrowded), errors.Is(a.Err, login.ErrTimeout):
			limited.Inc()
		default:
			failed.Inc()
		}
		host, _, _ := net.SplitHostPort(a.Client.String())
		b.audit.LoginFailed(host, listener, a.Mechanism, a.User, a.Err.Error())
	}
}
