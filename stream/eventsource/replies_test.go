package eventsource_test

import (
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/overlap"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

// topicClient returns a client that connects only to the cluster.
func (c *cluster) topicClient[S any](entity *eventsource.Entity[S]) *eventsource.Client[S] {
	config := c.config
	config.Query = stream.QueryPort{Listen: "off"}
	caller := entity.Client(config, nil)
	c.t.Cleanup(caller.Close)
	return caller
}

// replyEnds returns the ends of the partitions in accounts-replies.
func (c *cluster) replyEnds() map[client.Partition]int64 {
	topics, err := c.admin.Topics(c.ctx, "accounts-replies")
	c.must(err)
	ends, err := c.admin.ListOffsets(c.ctx, topics["accounts-replies"].All(), client.LatestOffset, false)
	c.must(err)
	return ends
}

// sendUntilDirect sends deposits to ann until a reply has bypassed its topic, and returns that reply.
func (c *cluster) sendUntilDirect(accounts *eventsource.Client[Account]) eventsource.Reply {
	p := client.Partition{Topic: "accounts-replies", Partition: client.PartitionOf([]byte("ann"), 2)}
	for {
		before := c.replyEnds()[p]
		reply := c.send(accounts, "ann", Deposit{1})
		if c.replyEnds()[p] == before {
			return reply
		}
	}
}

func TestRepliesComeStraightFromTheOwner(t *testing.T) {
	c := newCluster(t)
	c.config.Query.Token = "a secret of enough bytes"
	entity := newAccounts(Account.Deposited)
	_, stop := c.start(entity)
	accounts := c.client(entity, nil)
	reply := c.sendUntilDirect(accounts)

	var events int64
	p := client.Partition{Topic: reply.Position.Topic, Partition: reply.Position.Partition}
	c.must(c.admin.ReadRange(c.ctx, p, 0, reply.Position.Offset, true, func(*record.Record) error { events++; return nil }))
	if events != reply.Version {
		t.Errorf("position %v covers %d events, want %d", reply.Position, events, reply.Version)
	}
	if retry := c.send(c.topicClient(entity), "ann", Deposit{1}, eventsource.ID(reply.ID)); retry.Version != reply.Version {
		t.Errorf("the retry through the topic has version %d, want %d", retry.Version, reply.Version)
	}

	response, err := http.Get("http://" + c.app.QueryAddress() + "/replies")
	c.must(err)
	c.must(response.Body.Close())
	if response.StatusCode != http.StatusUnauthorized {
		t.Errorf("a listener without the token gets status %d", response.StatusCode)
	}

	stop()
	c.start(entity)
	c.sendUntilDirect(accounts) // the client finds the new port
}

// fencingConn fences its own producer at the next EndTxn request, once armed is set.
type fencingConn struct {
	net.Conn
	cluster *cluster
	armed   *atomic.Bool
	// commits lets the transaction commit first. The producer never sees the response.
	commits bool
}

func (f fencingConn) Write(request []byte) (int, error) {
	const keyAt, clientIDAt = 4, 12
	if kmsg.Key(binary.BigEndian.Uint16(request[keyAt:])) != kmsg.EndTxn || !f.armed.Swap(false) {
		return f.Conn.Write(request)
	}
	end := kmsg.NewPtrEndTxnRequest()
	end.Version = int16(binary.BigEndian.Uint16(request[keyAt+2:]))
	tagsAt := clientIDAt + 2 + int(binary.BigEndian.Uint16(request[clientIDAt:]))
	err := end.ReadFrom(request[tagsAt+1:])
	if err == nil && f.commits {
		err = sendAside(f.RemoteAddr().String(), request)
	}
	if err == nil {
		err = f.cluster.admin.Fence(f.cluster.ctx, end.TransactionalID, time.Minute)
	}
	if err != nil {
		f.cluster.t.Error(err)
	}
	return f.Conn.Write(request)
}

// sendAside sends a request on its own connection, and waits for the response.
func sendAside(address string, request []byte) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write(request); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}

func TestFencedOwnerConfirmsNothingAndLosesNoReply(t *testing.T) {
	for name, commits := range map[string]bool{"before the commit": false, "after the commit": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			var armed atomic.Bool
			c.config.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, address)
				if err != nil {
					return nil, err
				}
				return fencingConn{conn, c, &armed, commits}, nil
			}
			var attempts atomic.Int64 // each attempt records another amount, so a reply shows which attempt it comes from
			accounts, _ := c.start(eventsource.New[Account]("accounts").Command(Account.Deposit).
				Command(func(_ Account, d *eventsource.Decision, _ Withdraw) error {
					armed.Store(attempts.Add(1) == 1)
					return d.Record(Withdrawn{attempts.Load()})
				}).
				Event(Account.Deposited).Event(Account.Withdrawn))
			deposits := c.sendUntilDirect(accounts).Version

			reply := c.send(accounts, "ann", Withdraw{})
			account, version, err := accounts.State(c.ctx, "ann")
			c.must(err)
			if version != deposits+1 || reply.Events[0].Data != (Withdrawn{deposits - account.Balance}) {
				t.Errorf("after %d deposits and the reply %+v, the account is %+v at version %d", deposits, reply, account, version)
			}
			if !commits && attempts.Load() < 2 {
				t.Error("the first attempt wasn't aborted")
			}
		})
	}
}

func TestResentCommandOnlyAsksForItsOutcome(t *testing.T) {
	s := newScript(t)
	resend := func() {
		command := eventsource.Command{ID: "first", Data: Deposit{1}}
		s.Input(s.accounts.Commands()).Send("ann", command, s.Now(), asCaller, topology.Header{Key: "leat.resent"})
	}
	s.send("ann", "first", Deposit{1})
	resend()
	s.expectReplies("1 1", "1 1")
	for _, id := range []string{"second", "third"} { // the entity forgets the first outcome
		s.Advance(2 * time.Hour)
		s.send("ann", id, Deposit{1})
	}
	resend()
	s.expectReplies("2 1", "3 1", "0 0 unknown-outcome")
}

func TestTopicClientHasItsOwnReplyPartition(t *testing.T) {
	c := newCluster(t)
	c.must(c.admin.AddPartitions(c.ctx, 16, "accounts-replies"))
	entity := newAccounts(Account.Deposited)
	c.start(entity)
	accounts := c.topicClient(entity)
	for _, key := range []string{"ann", "bob", "cat", "dan", "eve"} {
		c.send(accounts, key, Deposit{1})
	}
	var used []client.Partition
	for p, end := range c.replyEnds() {
		if end > 0 {
			used = append(used, p)
		}
	}
	if len(used) != 1 {
		t.Errorf("the client's replies are in %v, want one partition", used)
	}
}

func TestBrokerInvitesOverlappingOffsets(t *testing.T) {
	c := newCluster(t)
	if pays, err := overlap.Pays(c.ctx, c.admin); err != nil || !pays {
		t.Errorf("got %v and the error %v", pays, err)
	}
}
