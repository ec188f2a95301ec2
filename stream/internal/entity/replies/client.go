package replies

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// maxFrameBytes is well above the largest reply.
const maxFrameBytes = 8 << 20

// Config configures a [Client].
type Config struct {
	Credentials status.Credentials
	// NeedsTLS and NeedsLogin are set if the cluster connections use encryption and authentication. The client only opens
	// reply streams that are equally well protected.
	NeedsTLS, NeedsLogin bool
	// Take receives the replies. It must not block.
	Take func(worker.Reply)
	Log  zerolog.Logger
}

// Client maintains reply streams from the processes that own an entity's partitions. It is safe for concurrent use.
//
// The client's list of owners is only a hint. If a task has moved, the new owner won't know the stream's ID, so it
// replies through the topic and includes its own address.
type Client struct {
	cfg     Config
	http    *status.Client
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	logOnce sync.Once

	mu         sync.Mutex
	partitions int32
	owners     map[int32]string // addresses by partition
	// streams has an entry for each address that the client has dialed. The entry is zero unless the stream is open.
	streams map[string]Stream
	// redial is the pause after the latest failed dial, or zero if a stream has opened since.
	redial time.Duration
}

// Stream is an open reply stream. The zero value means that there is no stream; its nil Ended channel blocks forever.
type Stream struct {
	// ID is the value for [plan.HeaderListener].
	ID string
	// Ended is closed after Config.Take has received the stream's last reply.
	Ended <-chan struct{}
}

// NewClient returns a client that knows no owners yet.
func NewClient(cfg Config) (*Client, error) {
	ports, err := status.NewClient(cfg.Credentials, cfg.Log)
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, http: ports, owners: map[int32]string{}, streams: map[string]Stream{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// Close ends the streams. Don't call Learn during or after Close.
func (c *Client) Close() {
	c.cancel()
	c.running.Wait()
	c.http.Close()
}

// StreamFor returns the stream from a key's last known owner.
func (c *Client) StreamFor(key string) Stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partitions == 0 {
		return Stream{}
	}
	return c.streams[c.owners[client.PartitionOf([]byte(key), c.partitions)]]
}

// Learn takes the value of a [plan.HeaderOwner], and connects to that owner in the background.
func (c *Client) Learn(header []byte) {
	var owner worker.Owner
	err := json.Unmarshal(header, &owner)
	if err == nil {
		err = c.check(owner)
	}
	if err != nil {
		c.logFallback(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partitions = owner.Partitions
	c.owners[owner.Partition] = owner.Address
	if _, dialed := c.streams[owner.Address]; !dialed {
		c.streams[owner.Address] = Stream{}
		c.running.Go(func() { c.listen(owner.Address) })
	}
}

// check returns an error if the client must not connect to an owner, or would certainly be refused.
func (c *Client) check(owner worker.Owner) error {
	own := c.cfg.Credentials
	needsTLS := c.cfg.NeedsTLS || own.TrustStore != ""
	needsCredentials := c.cfg.NeedsLogin || owner.Secured
	switch {
	case owner.Partition < 0 || owner.Partition >= owner.Partitions:
		return errors.New("a reply names an invalid owner: check who else writes to the replies topic")
	case needsTLS && !strings.HasPrefix(owner.Address, status.TLSPrefix):
		return errors.New("the app's query port isn't encrypted: set Config.Query.KeyStore and Query.TrustStore in the app and in the client")
	case needsCredentials && own.Token == "" && own.KeyStore == "":
		return errors.New("the client has no credentials for the app's query port: set Config.Query.Token or Query.KeyStore")
	}
	return nil
}

func (c *Client) logFallback(err error) {
	c.logOnce.Do(func() {
		c.cfg.Log.Info().Err(err).Msg("replies come through their topic, which is slower than the app's query port")
	})
}

// listen reads one reply stream until it ends. It doesn't reconnect. The owner's next reply will arrive through the
// topic, and [Client.Learn] will then open a new stream.
func (c *Client) listen(address string) {
	ended := make(chan struct{})
	opened := false
	err := c.read(address, func(id string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.streams[address] = Stream{ID: id, Ended: ended}
		c.redial = 0
		opened = true
	})
	c.cfg.Log.Debug().Err(err).Str("address", address).Msg("a reply stream has ended")
	if !opened && c.ctx.Err() == nil {
		c.logFallback(err)
		pause.For(c.ctx, c.nextRedial())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.streams, address)
	close(ended)
}

func (c *Client) nextRedial() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.redial = pause.Backoff{First: 100 * time.Millisecond, Longest: time.Minute}.Next(c.redial)
	return c.redial
}

// read passes on a stream's replies, and returns why the stream has ended.
func (c *Client) read(address string, opened func(id string)) error {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	stalled := time.AfterFunc(stallTimeout, cancel)
	defer stalled.Stop()
	response, err := c.http.Stream(ctx, address, Path)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s has answered with status %d: check that Config.Query has the app's credentials", address, response.StatusCode)
	}
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxFrameBytes)
	for lines.Scan() {
		stalled.Reset(stallTimeout)
		var f frame
		switch err := json.Unmarshal(lines.Bytes(), &f); {
		case err != nil:
			return fmt.Errorf("%s has sent an invalid frame: %w", address, err)
		case f.ID != "":
			opened(f.ID)
		case f.Reply != nil:
			c.cfg.Take(*f.Reply)
		}
	}
	return cmp.Or(lines.Err(), io.EOF)
}
