package login

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

func TestTokens(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	nextPublic, next, _ := ed25519.GenerateKey(nil)
	var published atomic.Value
	var loads, failures atomic.Int32
	published.Store(jose.JSONWebKey{Key: public, KeyID: "one"})
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		loads.Add(1)
		_ = json.NewEncoder(w).Encode(map[string][]any{"keys": {map[string]string{"kty": "future"}, published.Load()}})
	}))
	defer issuer.Close()
	keys, err := NewKeySet(issuer.URL, func(error) { failures.Add(1) })
	if err != nil {
		t.Fatal(err)
	}
	tokens := Tokens{Keys: keys, Issuer: "issuer", Audiences: []string{"a", "b"}, UserClaim: "name", Skew: 10 * time.Minute}
	type claims = map[string]any
	now := time.Now().Unix()
	sign := func(algorithm jose.SignatureAlgorithm, key any, id string, changes claims) string {
		c := claims{"name": "bob", "iss": "issuer", "aud": "b", "exp": now + 3600}
		maps.Copy(c, changes)
		signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, new(jose.SignerOptions).WithHeader("kid", id))
		token, err := jwt.Signed(signer).Claims(c).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	check := func(what any, token string, valid bool) {
		t.Helper()
		if user, _, err := tokens.Check(token); (err == nil) != valid || (user == "bob") != valid {
			t.Errorf("%v: user %q, %v", what, user, err)
		}
	}
	good := sign(jose.EdDSA, private, "one", nil)
	check("valid", good, true)
	check("within the skew", sign(jose.EdDSA, private, "one", claims{"exp": now - 10}), true)
	for _, c := range []claims{{"exp": now - 3600}, {"exp": nil}, {"nbf": now + 3000}, {"iss": "other"}, {"iss": nil}, {"aud": "c"}, {"aud": nil},
		{"name": nil}, {"name": 1}, {"name": "a\nb"}} {
		check(c, sign(jose.EdDSA, private, "one", c), false)
	}
	check("another key", sign(jose.EdDSA, next, "one", nil), false)
	check("public key as a secret", sign(jose.HS256, []byte(public), "one", nil), false)
	check("unsigned", base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none","kid":"one"}`))+"."+strings.Split(good, ".")[1]+".", false)
	for range 20 {
		check("unknown key", sign(jose.EdDSA, next, "two", nil), false)
	}
	if n := loads.Load(); n > 3 {
		t.Errorf("forged tokens caused %d loads", n)
	}

	published.Store(jose.JSONWebKey{Key: nextPublic, KeyID: "two"})
	keys.missed = time.Time{}
	check("new key", sign(jose.EdDSA, next, "two", nil), true)
	issuer.Close()
	keys.missed = time.Time{}
	check("withdrawn key", good, false)
	check("during an outage", sign(jose.EdDSA, next, "two", nil), true)
	if failures.Load() != 1 {
		t.Errorf("%d failures were reported, want 1", failures.Load())
	}
}
