package login

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// algorithms lists the accepted signature algorithms, which are all asymmetric. With "none" or HMAC, anyone who can
// read the key set could forge tokens.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Tokens validates JSON Web Tokens (KIP-768). All fields except Skew are required.
type Tokens struct {
	Keys      *KeySet
	Issuer    string
	Audiences []string      // a token must name at least one of these
	UserClaim string        // the claim that holds the user name
	Skew      time.Duration // allowed difference between the clocks of issuer and broker
}

// Check returns the user of a valid token, and the time at which the token becomes invalid.
func (t *Tokens) Check(text string) (user string, expires time.Time, err error) {
	token, err := jwt.ParseSigned(text, algorithms)
	if err != nil { // don't wrap err, which may quote the token
		return "", time.Time{}, errors.New("the token is not a JWT with an RSA, ECDSA or EdDSA signature")
	}
	var claims jwt.Claims
	var all map[string]any
	header := token.Headers[0]
	err = fmt.Errorf("the key set has no key %.60q for %s", header.KeyID, header.Algorithm)
	for _, key := range t.Keys.find(header.KeyID) {
		if err != nil && (key.Algorithm == "" || key.Algorithm == header.Algorithm) {
			err = token.Claims(key.Key, &claims, &all)
		}
	}
	if err == nil && claims.Expiry == nil {
		err = errors.New("it has no expiry")
	}
	if err == nil {
		err = claims.ValidateWithLeeway(jwt.Expected{Issuer: t.Issuer, AnyAudience: t.Audiences, Time: time.Now()}, t.Skew)
	}
	if err == nil {
		user, _ = all[t.UserClaim].(string)
		err = checkUser(user)
	}
	if err != nil {
		return "", time.Time{}, fmt.Errorf("invalid token: %w", err)
	}
	return user, claims.Expiry.Time().Add(t.Skew), nil
}

// bearer handles the only message of OAUTHBEARER (RFC 7628). It ignores extensions (KIP-342).
func (e *Exchange) bearer(message string) (_ string, err error) {
	id, pairs, ok := cutHeader(message)
	_, value, _ := strings.Cut(pairs, "\x01auth=")
	value, _, _ = strings.Cut(value, "\x01")
	scheme, token, _ := strings.Cut(value, " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", errMalformed
	}
	e.User, e.Expires, err = e.policy.Tokens.Check(strings.TrimSpace(token))
	if err == nil && id != "" && id != e.User {
		err = errOtherUser
	}
	return "", err
}
