package status

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/leatlog/leat/internal/security/httpguard"
)

// Any group member can publish any address, so Leat never sends the token itself. Instead it sends
//
//	Authorization: Leat <seconds since the epoch> <SHA-256 of the body> <HMAC-SHA256>
//
// The HMAC covers the address that the caller dialed. A process accepts only signatures for its own address, so
// whoever receives a request can't replay it elsewhere. Because the header includes the body's hash, a process can
// check the signature before reading the body.

// MinTokenLength is the minimum token length in bytes. Anyone who receives a signature could brute-force a shorter
// token.
const MinTokenLength = 16

// maxClockSkew is how far the time of a signature may be from the clock of the process.
const maxClockSkew = 5 * time.Minute

var errToken = errors.New("the token is missing or wrong: use the Config.Query.Token of the app, for example in " + tokenVariable)

func signature(token, address string, r *http.Request, bodyHash string, at int64) string {
	mac := hmac.New(sha256.New, []byte(token))
	fmt.Fprintf(mac, "%d %q %q %q %q", at, address, r.Method, r.URL.RequestURI(), bodyHash)
	return fmt.Sprintf("Leat %d %s %x", at, bodyHash, mac.Sum(nil))
}

func hashOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

// Verify returns an error unless r was signed with the token for the given HOST:PORT address. It also accepts "Bearer
// <token>", for callers that trust the address. Verify reads and replaces r.Body, so the caller must limit the body's
// size.
func Verify(r *http.Request, token, address string, now time.Time) error {
	if httpguard.HasToken(r, token) {
		return nil
	}
	header := r.Header.Get("Authorization")
	var at int64
	var bodyHash string
	if _, err := fmt.Sscanf(header, "Leat %d %s", &at, &bodyHash); err != nil || !hmac.Equal([]byte(header), []byte(signature(token, address, r, bodyHash, at))) {
		return errToken
	}
	if skew := now.Sub(time.Unix(at, 0)).Abs(); skew > maxClockSkew {
		return fmt.Errorf("the request's time differs by %v from the process's clock: synchronize the clocks", skew.Round(time.Second))
	}
	body, err := io.ReadAll(r.Body)
	if err != nil || hashOf(body) != bodyHash {
		return errors.New("the body of the request does not match its signature")
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}
