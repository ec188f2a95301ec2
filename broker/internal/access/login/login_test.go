package login

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"

	client "github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/internal/kafka/scram"
)

func TestRules(t *testing.T) {
	dc := asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
	email := asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
	for _, c := range []struct{ name, rules, want string }{
		{"Bob", "", "CN=Bob,1.2.840.113549.1.9.1=#130178,DC=org"},
		{"a,OU=b ", "DEFAULT", `CN=a\,OU\=b\ ,1.2.840.113549.1.9.1=#130178,DC=org`},
		{"Bob", "RULE:^CN=(.*?),.*,DC=(.*)$/$1x@$2/L, DEFAULT", "bobx@org"},
		{"Bob", `RULE:CN=Bob/partial/,RULE:CN=(\w+),.*/a\/$1$7/U`, "A/BOB$7"},
		{"Bob", "RULE:^CN=Alice.*/alice/", ""},
		{"Bob", "RULE:^.*$//", ""},
		{"\x1b[2J", "DEFAULT", ""},
	} {
		subject, _ := asn1.Marshal(pkix.RDNSequence{{{Type: dc, Value: "org"}}, {{Type: email, Value: "x"}}, {{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: c.name}}})
		rules, err := ParseRules(c.rules)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := rules.User(&x509.Certificate{RawSubject: subject}); (err != nil) != (c.want == "") || (err == nil && got != c.want) {
			t.Errorf("%q with %s: got %q, %v; want %q", c.name, c.rules, got, err, c.want)
		}
	}
	for _, text := range []string{"default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X", "DEFAULT DEFAULT"} {
		if _, err := ParseRules(text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestSCRAMCannotBeReplayed(t *testing.T) {
	u, _ := scram.SHA256.Salt("bob", "secret", []byte("salt"), scram.MinIterations)
	p := &Policy{Mechanisms: []string{"SCRAM-SHA-256"}, Credential: func(string, scram.Mechanism) (scram.Credential, bool) { return scram.NewCredential(u), true }}
	session, first, _ := client.Auth{User: "bob", Pass: "secret"}.AsSha256Mechanism().Authenticate(t.Context(), "")
	e := p.Begin("SCRAM-SHA-256")
	challenge, _ := e.Step(first)
	_, final, _ := session.Challenge(challenge)
	if _, err := e.Step(final); err != nil || !e.Done || e.User != "bob" {
		t.Fatalf("%+v, %v", e, err)
	}
	for n := range len(final) + 1 {
		e := p.Begin("SCRAM-SHA-256")
		_, _ = e.Step(first[:min(n, len(first))])
		if _, err := e.Step(final[:n]); err == nil || e.Done {
			t.Errorf("%q was accepted", final[:n])
		}
	}
}
