package member

import (
	"context"
	"crypto/rand"
	"io"
	"net"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
)

// This file lets a process find out that another one has ended, without a timeout.
//
// A process listens on a TCP port and greets every connection with a random token. A watcher keeps a connection open.
// When the process ends, its kernel closes that connection and refuses the next one. This does not happen if the process
// is slow or suspended, or if the network loses packets.

const (
	// maxWatchers limits the files and goroutines that unknown clients can occupy.
	maxWatchers = 256
	// acceptPause is the wait after a failed accept, for example because the process has too many open files.
	acceptPause = 100 * time.Millisecond
)

// LivenessListener shows that this process is alive. It sends only its token, and closes a connection that sends anything.
type LivenessListener struct {
	listener net.Listener
	token    string
	stop     func() // see background.Go
}

// newLivenessListener listens at HOST:PORT.
func newLivenessListener(address string) (*LivenessListener, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	l := &LivenessListener{listener: listener, token: rand.Text()}
	l.stop = background.Go(context.Background(), l.accept)
	return l, nil
}

// Endpoint returns the address and token that a watcher needs.
func (l *LivenessListener) Endpoint() livenessEndpoint {
	return livenessEndpoint{Address: l.listener.Addr().String(), Token: l.token}
}

// Close closes the port and its connections. To watchers, the process has then ended.
func (l *LivenessListener) Close() {
	_ = l.listener.Close() // fails only if it is closed already
	l.stop()
}

func (l *LivenessListener) accept(ctx context.Context) {
	var serving sync.WaitGroup
	defer serving.Wait()
	watchers := make(chan struct{}, maxWatchers)
	for ctx.Err() == nil {
		conn, err := l.listener.Accept()
		if err != nil {
			pause.For(ctx, acceptPause)
			continue
		}
		select {
		case watchers <- struct{}{}:
			serving.Go(func() {
				_, _ = io.WriteString(conn, l.token) // if the write fails, hold will fail too and close the connection
				hold(ctx, conn)
				<-watchers
			})
		default:
			_ = conn.Close()
		}
	}
}

// hold waits until ctx ends, or the other side closes conn or sends something. Then it closes conn.
func hold(ctx context.Context, conn net.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = conn.Read(make([]byte, 1))
	_ = conn.Close()
}
