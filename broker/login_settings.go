package broker

import (
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/kafka/scram"
)

// tlsSettings configure the SSL and SASL_SSL listeners. Changes to the files take effect for new connections.
type tlsSettings struct {
	KeyStore       string   // ssl.keystore.location
	Key            string   // ssl.key.location
	TrustStore     string   // ssl.truststore.location
	ClientAuth     string   // ssl.client.auth
	PrincipalRules string   // ssl.principal.mapping.rules
	Versions       []string // ssl.enabled.protocols

	keyStoreType, trustStoreType string
}

// saslSettings configure the listeners with the protocols SASL_PLAINTEXT and SASL_SSL.
type saslSettings struct {
	Mechanisms   []string      // sasl.enabled.mechanisms
	InitialUsers string        // sasl.initial.users.file
	Session      time.Duration // connections.max.reauth.ms
	MessageBytes int32         // sasl.server.max.receive.size

	KeySet        string        // sasl.oauthbearer.jwks.endpoint.url
	KeySetRefresh time.Duration // sasl.oauthbearer.jwks.endpoint.refresh.ms
	Issuer        string        // sasl.oauthbearer.expected.issuer
	Audiences     []string      // sasl.oauthbearer.expected.audience
	UserClaim     string        // sasl.oauthbearer.sub.claim.name
	ClockSkew     time.Duration // sasl.oauthbearer.clock.skew.seconds
}

// loginSettings limit the resources that a connection can use before its TLS handshake and login are complete.
type loginSettings struct {
	Connections  int32         // login.max.connections
	Timeout      time.Duration // login.timeout.ms
	CPUPercent   int32         // login.max.cpu.percent
	FailureDelay time.Duration // connection.failed.authentication.delay.ms
}

// Kafka defaults to Kerberos and Java key stores, so many configuration files mention them without using them. They
// are only rejected if a listener actually needs them.
const kerberos = "GSSAPI"

var (
	mechanisms = []string{login.Plain, scram.SHA256.String(), scram.SHA512.String(), login.OAuthBearer, kerberos}
	storeTypes = oneOf("PEM", "JKS", "PKCS12")
)

// listenerSettings returns the settings that can be overridden per listener.
func (c *Config) listenerSettings() []setting {
	tls := &c.tuning.TLS
	sasl := &c.tuning.SASL
	text := upToBytes(4096)
	rules := rule{form: "a list of DEFAULT and RULE:pattern/replacement/[LU]", accepts: func(s string) bool {
		_, err := login.ParseRules(s)
		return err == nil
	}}
	sha256, sha512 := scram.SHA256.String(), scram.SHA512.String()
	return []setting{
		{"ssl.keystore.location", &tls.KeyStore, nil, text, "PEM file with the broker's certificate chain and unencrypted private key. " +
			"To configure a single listener, prefix this or any following setting, as in listener.name.NAME.ssl.keystore.location."},
		{"ssl.key.location", &tls.Key, nil, text, "PEM file with the private key, if that is not in the key store."},
		{"ssl.truststore.location", &tls.TrustStore, nil, text, "PEM file with the authorities that sign client certificates."},
		{"ssl.keystore.type", &tls.keyStoreType, "PEM", storeTypes, "Key store format. Only PEM works with a TLS listener."},
		{"ssl.truststore.type", &tls.trustStoreType, "PEM", storeTypes, "Trust store format. Must be PEM if a listener uses the trust store."},
		{"ssl.enabled.protocols", &tls.Versions, []string{"TLSv1.2", "TLSv1.3"}, oneOf("TLSv1.2", "TLSv1.3"), "Allowed TLS versions."},
		{"ssl.client.auth", &tls.ClientAuth, "none", oneOf("none", "requested", "required", "sufficient"),
			"Whether clients need a certificate. The value 'sufficient' accepts either a certificate or SASL. " +
				"As in Kafka, a SASL_SSL listener ignores 'requested' and 'required' unless the setting has the listener's prefix."},
		{"ssl.principal.mapping.rules", &tls.PrincipalRules, "DEFAULT", rules, "Rules that map the subject of a client certificate to a user. The first one that matches applies. DEFAULT keeps the subject."},

		{"sasl.enabled.mechanisms", &sasl.Mechanisms, []string{sha256, sha512}, oneOf(mechanisms...), "Allowed login mechanisms. " +
			"PLAIN uses the same passwords as SCRAM. GSSAPI is refused if the listener uses SASL."},
		{"sasl.server.max.receive.size", &sasl.MessageBytes, 32 << 10, between(1024, 1<<20), "Maximum size of a request during a login."},
		{"connections.max.reauth.ms", &sasl.Session, nil, atLeast(0), "How often a SASL client must log in again (KIP-368). " +
			"By default, a session ends only when its token expires."},
		{"sasl.oauthbearer.jwks.endpoint.url", &sasl.KeySet, nil, text, "URL (https or file) of the token signing keys. Required for OAUTHBEARER."},
		{"sasl.oauthbearer.jwks.endpoint.refresh.ms", &sasl.KeySetRefresh, time.Hour, atLeast(100), "How often to reload the signing keys. " +
			"An unknown key also triggers a reload."},
		{"sasl.oauthbearer.expected.issuer", &sasl.Issuer, nil, text, "Accepted token issuer. Required for OAUTHBEARER."},
		{"sasl.oauthbearer.expected.audience", &sasl.Audiences, nil, text, "Accepted token audiences. Required for OAUTHBEARER."},
		{"sasl.oauthbearer.sub.claim.name", &sasl.UserClaim, "sub", text, "Token claim that holds the user name."},
		{"sasl.oauthbearer.clock.skew.seconds", &sasl.ClockSkew, 30 * time.Second, between(0, 3600), "Allowed difference between the clocks of the issuer and the broker."},
	}
}

// overridePrefix starts the name of a per-listener setting, as in listener.name.NAME.ssl.client.auth.
const overridePrefix = "listener.name."

// override is a setting of one listener.
type override struct{ listener, name, value string }

func (o override) fullName() string {
	return overridePrefix + strings.ToLower(o.listener) + "." + o.name
}

// apply sets the setting in c. known is false if listeners have no setting of this name.
func (o override) apply(c *Config) (known bool, err error) {
	for _, s := range c.listenerSettings() {
		if s.name == o.name {
			if err := s.set(o.value); err != nil {
				return true, err
			}
			return true, s.complete(s.isZeroed())
		}
	}
	return false, nil
}

// setOverride sets a per-listener setting, given as LISTENER.SETTING. Kafka's LISTENER.MECHANISM.SETTING form is
// accepted too, but applies to all of the listener's SASL mechanisms.
func (c *Config) setOverride(rest, value string) error {
	listener, name, _ := strings.Cut(rest, ".")
	if mechanism, setting, _ := strings.Cut(name, "."); slices.Contains(mechanisms, strings.ToUpper(mechanism)) {
		name = setting
	}
	o := override{strings.ToUpper(listener), name, value}
	switch known, err := o.apply(new(Config)); {
	case err != nil:
		return err
	case !known:
		return c.setForeign(overridePrefix+rest, name, value)
	}
	c.overrides = append(slices.Clip(c.overrides), o) // Clip forces a copy, because copies of the Config share the array
	return nil
}
