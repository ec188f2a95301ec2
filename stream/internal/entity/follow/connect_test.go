package follow

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/stream"
)

// Vaults and maintenance commands used to give up after 30 seconds, although Config.StartTimeout defaults to a minute.
func TestConnectWaitsAMinuteByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") }
		c, err := Connect(stream.Config{Bootstrap: []string{"broker:9092"}, Dialer: refuse}, "people")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		began := time.Now()
		err = c.Reach(t.Context())
		if waited := time.Since(began); err == nil || waited < 50*time.Second {
			t.Errorf("gave up after %v with the error %v", waited, err)
		}
	})
}
