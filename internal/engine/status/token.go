package status

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Any member of a group can publish any address, so Leat never sends the token. It sends
//
//	Authorization: Leat <seconds since the epoch> <SHA-256 of the body> <HMAC-SHA256>
//
// The HMAC covers the address that the caller has dialed. A process accepts only its own, so the receiver of a request cannot
// use it anywhere else. The hash lets a process reject a request before it reads the body.

// MinTokenLength is the minimum length of a token in bytes. The receiver of a signature could guess a short one.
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

// Verify returns an error unless a request is signed with the token for the process at address, HOST:PORT. It also accepts the
// token itself as "Bearer <token>", from callers that choose the address themselves. It replaces the body of r, whose size the
// caller must limit.
func Verify(r *http.Request, token, address string, now time.Time) error {
	header := r.Header.Get("Authorization")
	if given, ok := strings.CutPrefix(header, "Bearer "); ok && hmac.Equal([]byte(given), []byte(token)) {
		return nil
	}
	var at int64
	var bodyHash string
	if _, err := fmt.Sscanf(header, "Leat %d %s", &at, &bodyHash); err != nil || !hmac.Equal([]byte(header), []byte(signature(token, address, r, bodyHash, at))) {
		return errToken
	}
	if skew := now.Sub(time.Unix(at, 0)).Abs(); skew > maxClockSkew {
		return fmt.Errorf("the time of the request differs by %v from that of the process: set the clocks", skew.Round(time.Second))
	}
	body, err := io.ReadAll(r.Body)
	if err != nil || hashOf(body) != bodyHash {
		return errors.New("the body of the request does not match its signature")
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}
