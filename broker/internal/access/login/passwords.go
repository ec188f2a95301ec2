package login

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/kafka/scram"
)

var (
	errMalformed   = errors.New("malformed SASL message")
	errOtherUser   = errors.New("the authorization id differs from the user name")
	errPassword    = errors.New("wrong password")
	errUnknownUser = errors.New("the user has no credential for this mechanism")
)

var decoySeed = rand.Text()

// credential returns a user's credential, along with the error to report if the password doesn't match. For an
// unknown user it returns a decoy that matches no password, so the login looks the same as for a real user.
func (p *Policy) credential(user string, m scram.Mechanism) (c scram.Credential, mismatch error) {
	if c, ok := p.Credential(user, m); ok {
		return c, errPassword
	}
	sum := sha256.Sum256([]byte(decoySeed + m.String() + user))
	salt := base32.StdEncoding.AppendEncode(nil, sum[:])[:len(decoySeed)] // make the decoy look like a real salt from `leat user`
	return scram.Credential{Mechanism: m, Iterations: scram.MinIterations, Salt: salt}, errUnknownUser
}

// CheckPassword returns nil if the password matches one of the user's SCRAM credentials. It takes
// milliseconds.
func (p *Policy) CheckPassword(user, password string) error {
	err := errUnknownUser
	for _, m := range scram.Mechanisms {
		c, mismatch := p.credential(user, m)
		if c.Matches(password) {
			return nil
		}
		if mismatch == errPassword {
			err = mismatch
		}
	}
	return err
}

// plain handles the only message of PLAIN (RFC 4616).
func (e *Exchange) plain(message string) (string, error) {
	parts := strings.SplitN(message, "\x00", 4)
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return "", errMalformed
	}
	e.User = strings.Clone(parts[1])
	if parts[0] != "" && parts[0] != e.User {
		return "", errOtherUser
	}
	return "", e.policy.CheckPassword(e.User, parts[2])
}

var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")

// cutHeader removes the GS2 header of RFC 5801. Like Kafka, the broker has no channel binding.
func cutHeader(message string) (authorizationID, rest string, ok bool) {
	parts := strings.SplitN(message, ",", 3)
	if len(parts) != 3 || (parts[0] != "n" && parts[0] != "y") {
		return "", "", false
	}
	id, ok := strings.CutPrefix(parts[1], "a=")
	return saslName.Replace(id), parts[2], ok || id == ""
}

// scramFirst handles the first message of SCRAM (RFC 5802), and prepares the step for the final one.
func (e *Exchange) scramFirst(message string) (string, error) {
	id, first, ok := cutHeader(message)
	parts := strings.SplitN(first, ",", 3)
	if !ok || len(message) > maxSCRAMBytes || len(parts) < 2 || !strings.HasPrefix(parts[0], "n=") || !strings.HasPrefix(parts[1], "r=") {
		return "", errMalformed
	}
	e.User = saslName.Replace(parts[0][2:])
	if id != "" && id != e.User {
		return "", errOtherUser
	}
	encode := base64.StdEncoding.EncodeToString
	m, _ := scram.Named(e.Mechanism)
	credential, mismatch := e.policy.credential(e.User, m)
	nonce := parts[1][2:] + rand.Text()
	binding := "c=" + encode([]byte(strings.TrimSuffix(message, first)))
	challenge := fmt.Sprintf("r=%s,s=%s,i=%d", nonce, encode(credential.Salt), credential.Iterations)

	e.next = func(message string) (string, error) {
		final, text, _ := strings.Cut(message, ",p=")
		proof, err := base64.StdEncoding.DecodeString(text)
		parts := strings.SplitN(final, ",", 3)
		// librdkafka before 2.6.1 repeats its own part of the nonce. Tolerating this doesn't enable replay attacks, because
		// the client's proof covers the challenge.
		if err != nil || len(parts) < 2 || parts[0] != binding || !strings.HasPrefix(parts[1], "r=") || !strings.HasSuffix(parts[1], nonce) {
			return "", errMalformed
		}
		signature, ok := credential.Verify(first+","+challenge+","+final, proof)
		if !ok {
			return "", mismatch
		}
		return "v=" + encode(signature), nil
	}
	return challenge, nil
}

// maxSCRAMBytes limits the first message, because the exchange keeps several copies of it.
const maxSCRAMBytes = 2 << 10
