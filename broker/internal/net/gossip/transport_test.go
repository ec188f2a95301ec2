package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Without the check, memberlist takes the last byte of these messages for the size of a padding, and panics.
func TestChangedEncryptionVersionIsRefused(t *testing.T) {
	key := certs.NewGossipKey()
	refused := make(chan error, 10)
	g := newNetwork(t).start("a", func(c *Config) {
		c.Keys = [][]byte{key}
		c.Label = "x"
		c.Refused = func(err error) { refused <- err }
	})
	defer g.Kill()
	plain := []byte(strings.Repeat("\xff", 20))
	for network, header := range map[string]string{"udp": "", "tcp": string(binary.BigEndian.AppendUint32([]byte{10}, 1+12+20+16))} {
		message := must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key)))).Seal([]byte("\xf4\x01x"+header+"\x00"), nil, plain, []byte(header+"x"))
		conn := must(net.Dial(network, g.Address()))
		defer conn.Close()
		must(conn.Write(message))
		if err := <-refused; !strings.Contains(err.Error(), errOldEncryption.Error()) {
			t.Errorf("%s: %v", network, err)
		}
	}
}

func TestLargeStreamIsRefusedByItsHeader(t *testing.T) {
	refused := make(chan error, 10)
	g := newNetwork(t).start("a", func(c *Config) {
		c.Keys = [][]byte{certs.NewGossipKey()}
		c.Label = "x"
		c.Refused = func(err error) { refused <- err }
	})
	defer g.Kill()
	conn := must(net.Dial("tcp", g.Address()))
	defer conn.Close()
	must(conn.Write([]byte("\xf4\x01x\x0a\x01\x00\x00\x00\x01"))) // announces 16 MiB
	if err := <-refused; !strings.Contains(err.Error(), errLargeStream.Error()) {
		t.Error(err)
	}
}

// Streams alone would keep members alive, and hide that packets are lost.
func TestPacketsTravel(t *testing.T) {
	files := must(must(certs.NewAuthority()).Write(t.TempDir(), certs.Request{Name: "node", Node: true}))
	t.Run("UDP", func(t *testing.T) { ping(t, func(*Config) {}) })
	t.Run("TLS", func(t *testing.T) {
		ping(t, func(c *Config) { c.TLS = must(must(certs.Open(files, zerolog.Nop())).Node()) })
	})
}

func ping(t *testing.T, configure func(*Config)) {
	n := newNetwork(t)
	a, b := n.start("a", configure), n.start("b", configure)
	defer a.Kill()
	defer b.Kill()
	for end := time.Now().Add(await.Timeout); ; {
		if _, err := a.list.Ping("b", must(net.ResolveUDPAddr("udp", b.Address()))); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
