package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"go.uber.org/goleak"
)

func TestListener(t *testing.T) {
	defer goleak.VerifyNone(t)
	l := Listen("broker.test:9092")
	accepted := make(chan net.Conn)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				close(accepted)
				return
			}
			accepted <- c
		}
	}()
	client, err := l.Dial(context.Background(), "tcp", "ignored:1")
	if err != nil {
		t.Fatal(err)
	}
	served := <-accepted
	go func() { _, _ = client.Write([]byte("hello")) }()
	buffer := make([]byte, 5)
	if _, err := io.ReadFull(served, buffer); err != nil || string(buffer) != "hello" {
		t.Errorf("%q, %v", buffer, err)
	}
	client.Close()
	served.Close()
	l.Close()
	<-accepted
	if _, err := l.Dial(context.Background(), "tcp", ""); !errors.Is(err, net.ErrClosed) {
		t.Errorf("dial after close: %v", err)
	}
}
