package eventsource

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"strings"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// A reply finds its caller by the call ID, which everyone who reads the commands topic can see. Suppose that someone copies
// a waiting withdrawal's call ID onto a deposit for another key. The deposit's reply must not confirm the withdrawal.
//
// So a [Client] seals each call ID: the ID contains a hash of the record's key and value, and an owner repeats a sealed ID only
// for a record with that hash. An exact copy is merely a retry. The ID's random part keeps anyone from sending the copy first.

// sealPrefix starts a sealed call ID. It is followed by the record's hash and a random string.
const sealPrefix = "leat:"

func sealOf(key string, value [sha256.Size]byte) string {
	return sealPrefix + entityinfo.Digest(string(value[:]), key)
}

func isSealed(call []byte) bool { return bytes.HasPrefix(call, []byte(sealPrefix)) }

func sealMatches(call []byte, key string, value [sha256.Size]byte) bool {
	return strings.HasPrefix(string(call), sealOf(key, value))
}

// newCallID returns a sealed ID for one write of a message.
func (c *connection) newCallID(key string, m message) (string, error) {
	value, err := c.encoding.Append(nil, m)
	if err != nil {
		return "", err
	}
	call := sealOf(key, sha256.Sum256(value)) + rand.Text()
	if m.Kind == kindCommand {
		call += positionSuffix
	}
	return call, nil
}
