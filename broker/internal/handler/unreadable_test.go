package handler

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/server"
)

// TestUnreadableRange checks that the log learns of a range that the server could not read while it
// sent the response, both for consumers and for followers.
func TestUnreadableRange(t *testing.T) {
	follower := fetchRequest(wanted{"orders", 0, 0})
	follower.SessionEpoch = initialEpoch
	follower.ReplicaState.ID = 2
	follower.ReplicaState.Epoch = 1
	for listener, request := range map[string]*kmsg.FetchRequest{"PLAINTEXT": fetchRequest(wanted{"orders", 0, 0}), "INTERNAL": follower} {
		t.Run(listener, func(t *testing.T) {
			t.Chdir(t.TempDir())
			b := startBroker(t, vfs.OS{}, nil)
			defer b.stop()
			b.handler.InterNode = "INTERNAL"
			b.create("orders", 1)
			for range 100 {
				b.mustProduce("orders", 0, strings.Repeat("x", 2000))
			}
			if err := os.Truncate("data/orders-0/00000000000000000000.log", sendfileFrom); err != nil {
				t.Fatal(err)
			}
			sendAndClose(t, b, listener, request)
			r, _ := b.manager.Replica(idOf("orders"), 0)
			if err := r.Log().Damaged(); !errors.Is(err, storage.ErrDamaged) {
				t.Errorf("the log does not know: %v", err)
			}
		})
	}
}

// sendAndClose sends a request over a socket and waits until the server closes it.
func sendAndClose(t *testing.T, b *testBroker, listener string, request kmsg.Request) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := server.New(server.Config{Table: b.handler.Table(), Handle: b.handler.Handle, Logger: zerolog.Nop()})
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln, listener) }()
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	request.SetVersion(17)
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Fatal(err)
	}
	if err := s.Shutdown(context.Background()); err != nil {
		t.Error(err)
	}
	<-served
}
