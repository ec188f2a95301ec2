package login

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Rules map the subjects of certificates to users (ssl.principal.mapping.rules, KIP-371).
type Rules []rule

type rule struct {
	whole, pattern *regexp.Regexp // nil for the rule DEFAULT, which keeps the subject unchanged
	replacement    string
	letters        string // "L" lowercases the result, "U" uppercases it, and "" keeps its case
}

var (
	ruleSyntax = regexp.MustCompile(`^\s*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)
	// references matches the escapes and group references in a replacement string, whose syntax differs between Java and
	// Go.
	references = regexp.MustCompile(`\\.|\$\d`)
)

// ParseRules reads a list of DEFAULT and RULE:pattern/replacement/[LU].
func ParseRules(text string) (Rules, error) {
	var rules Rules
	for rest := cmp.Or(strings.TrimSpace(text), "DEFAULT"); rest != ""; {
		m := ruleSyntax.FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("invalid rule %.100q: use DEFAULT or RULE:pattern/replacement/[LU]", rest)
		}
		rest = rest[len(m[0]):]
		r := rule{letters: m[4]}
		if m[1] == "" {
			var err error
			r.pattern, err = regexp.Compile(m[2])
			if err != nil {
				return nil, err
			}
			r.whole, err = regexp.Compile("^(?:" + m[2] + ")$")
			if err != nil {
				return nil, err
			}
			r.replacement = references.ReplaceAllStringFunc(m[3], func(s string) string {
				if s[0] == '$' && int(s[1]-'0') <= r.pattern.NumSubexp() {
					return "${" + s[1:] + "}"
				}
				return strings.ReplaceAll(strings.TrimPrefix(s, `\`), "$", "$$")
			})
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// User maps a verified certificate to a user name, using the first rule that matches its subject.
func (rules Rules) User(certificate *x509.Certificate) (string, error) {
	name, err := distinguishedName(certificate.RawSubject)
	if err != nil {
		return "", err
	}
	for _, r := range rules {
		if r.pattern != nil {
			if !r.whole.MatchString(name) {
				continue
			}
			name = r.pattern.ReplaceAllString(name, r.replacement)
		}
		switch r.letters {
		case "L":
			name = strings.ToLower(name)
		case "U":
			name = strings.ToUpper(name)
		}
		return name, checkUser(name)
	}
	return "", fmt.Errorf("no rule of ssl.principal.mapping.rules matches %.200q", name)
}

// keywords are the attribute types that have a name in RFC 2253.
var keywords = map[string]string{"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID"}

var special = regexp.MustCompile(`[,=+<>#;"\\]|^ | $`)

// attributeSET is one component of a distinguished name. The SET suffix makes encoding/asn1 decode it as a set.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// distinguishedName formats a subject the way Java does, so that ACLs copied from a Kafka cluster keep working.
// pkix.Name won't do, because it reorders attributes and uses different keywords.
func distinguishedName(subject []byte) (string, error) {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(subject, &sets); err != nil {
		return "", fmt.Errorf("subject of the certificate: %w", err)
	}
	var names []string
	for _, set := range slices.Backward(sets) {
		var attributes []string
		for _, a := range set {
			keyword, value := keywords[a.Type.String()], ""
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err == nil && keyword != "" {
				value = special.ReplaceAllString(value, `\$0`)
			} else {
				value = fmt.Sprintf("#%x", a.Value.FullBytes)
			}
			attributes = append(attributes, cmp.Or(keyword, a.Type.String())+"="+value)
		}
		names = append(names, strings.Join(attributes, "+"))
	}
	return strings.Join(names, ","), nil
}
