package eventsource_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/overlap"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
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
	slow.Extra(t)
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

// isolatingConn loses the cluster right after the next EndTxn request has arrived there, once armed is set.
type isolatingConn struct {
	net.Conn
	armed, isolated *atomic.Bool
}

func (c isolatingConn) Write(request []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.EndTxn && c.armed.Swap(false) {
		if err := sendAside(c.RemoteAddr().String(), request); err != nil {
			return 0, err
		}
		c.isolated.Store(true)
	}
	if c.isolated.Load() {
		return 0, io.EOF
	}
	return c.Conn.Write(request)
}

func TestCallOutlivesAnOwnerThatLosesTheClusterInItsCommit(t *testing.T) {
	slow.Test(t)
	c := newCluster(t)
	c.config.StateDir = ""
	var armed, isolated atomic.Bool
	defer isolated.Store(false)
	entity := eventsource.New[Account]("accounts").Command(Account.Deposit).
		Command(func(_ Account, d *eventsource.Decision, _ Withdraw) error {
			armed.Store(!isolated.Load())
			return d.Record(Withdrawn{1})
		}).
		Event(Account.Deposited).Event(Account.Withdrawn)
	accounts := c.client(entity, nil)
	c.config.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return isolatingConn{conn, &armed, &isolated}, nil
	}
	c.start(entity)
	deposits := c.sendUntilDirect(accounts).Version

	sent := make(chan error, 1)
	go func() {
		_, err := accounts.Send(c.ctx, "ann", Withdraw{})
		sent <- err
	}()
	await.True(t, "the owner loses the cluster", isolated.Load)
	c.config.Dialer = nil
	reader, _ := c.start(entity)
	await.True(t, "the new owner's answer", func() bool { return len(sent) > 0 })
	c.must(<-sent)
	c.expectState(reader, "ann", deposits-1, deposits+1)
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
	slow.Extra(t)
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

// produceHook calls before for each produce request. An error fails the write.
type produceHook struct {
	net.Conn
	before func() error
}

func (p produceHook) Write(request []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.Produce {
		if err := p.before(); err != nil {
			return 0, err
		}
		if err := p.SetWriteDeadline(time.Time{}); err != nil { // before may have used up the time
			return 0, err
		}
	}
	return p.Conn.Write(request)
}

func TestNewOwnerAnswersTheOriginalWhileTheCopyIsStuck(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	entity := newAccounts(Account.Deposited)
	_, stop := c.start(entity)
	var armed, stuck, copied atomic.Bool
	beforeProduce := func() error {
		if stuck.Load() {
			copied.Store(true)
			return io.ErrUnexpectedEOF
		}
		if armed.Swap(false) { // the original names the stream, and is stored after the stream's end
			stop()
			stuck.Store(true)
		}
		return nil
	}
	config := c.config
	config.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return produceHook{conn, beforeProduce}, nil
	}
	accounts := entity.Client(config, nil)
	defer accounts.Close()
	deposits := c.sendUntilDirect(accounts).Version

	armed.Store(true)
	sent := make(chan error, 1)
	go func() {
		_, err := accounts.Send(c.ctx, "ann", Deposit{1})
		sent <- err
	}()
	await.True(t, "the client tries to write a copy", copied.Load)
	reader, _ := c.start(entity)
	c.must(<-sent)
	stuck.Store(false)
	c.expectState(reader, "ann", deposits+1, deposits+1)
}

func TestCopiedCallIDGetsNoOtherRecordsReply(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	accounts, _ := c.start(newAccounts(Account.Deposited))
	c.send(accounts, "ann", Deposit{1}, eventsource.ID("first"))
	var command string
	call := topology.Header{Key: "leat.call"}
	p := client.Partition{Topic: "accounts-commands", Partition: client.PartitionOf([]byte("ann"), 2)}
	c.must(c.admin.ReadRange(c.ctx, p, 0, 1, true, func(r *record.Record) error {
		command = string(r.Value)
		call.Value = bytes.Clone(r.Headers[0].Value)
		return nil
	}))

	s := newScript(t)
	for _, sent := range []struct {
		key, value    string
		reachesCaller bool
	}{
		{"bob", command, false},
		{"ann", strings.Replace(command, "first", "second", 1), false},
		{"ann", strings.Replace(command, "Deposit", "Withdraw", 1), false},
		{"ann", `{"kind":"read","id":"first"}`, false},
		{"ann", "no JSON", false},
		{"ann", command, true},
	} {
		s.Input(topology.NewTopic("accounts-commands", serde.String, serde.String)).Send(sent.key, sent.value, s.Now(), call)
		got := s.replies.Read()
		if len(got) != 1 || bytes.Equal(got[0].Headers[0].Value, call.Value) != sent.reachesCaller {
			t.Errorf("%+v has the replies %+v", sent, got)
		}
	}
	s.expectEvents("accounts", "ann 1 Deposited{1}")
}

func TestKeyStoreEnablesDirectRepliesOnAnEncryptedCluster(t *testing.T) {
	slow.Extra(t)
	authority, err := certs.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	files, err := authority.Write(t.TempDir(), certs.Request{Name: "app", Hosts: []string{"127.0.0.1"}})
	if err != nil {
		t.Fatal(err)
	}
	encrypted := brokertest.FreeAddress(t)
	c := newCluster(t, brokertest.Set("listeners", "PLAINTEXT://127.0.0.1:0,SSL://"+encrypted),
		brokertest.Set("ssl.keystore.location", files.KeyStore))
	trusted, err := os.ReadFile(files.TrustStore)
	c.must(err)
	c.config.Bootstrap = []string{encrypted}
	c.config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
	c.config.TLS.RootCAs.AppendCertsFromPEM(trusted)
	c.config.Query.Token = "a secret of enough bytes"
	var advised atomic.Bool
	c.config.Logger = zerolog.New(adviceWatcher{&advised})
	entity := newAccounts(Account.Deposited)
	accounts, stop := c.start(entity)
	c.send(accounts, "ann", Deposit{1})
	if !advised.Load() {
		t.Error("the client hasn't logged how to get direct replies")
	}
	stop()

	c.config.Query = stream.QueryPort{KeyStore: files.KeyStore, TrustStore: files.TrustStore}
	accounts, _ = c.start(entity)
	c.sendUntilDirect(accounts)
}

// adviceWatcher is a log that notices the advice to encrypt the query port.
type adviceWatcher struct{ seen *atomic.Bool }

func (w adviceWatcher) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("set Config.Query.KeyStore and Query.TrustStore in the app and in the client")) {
		w.seen.Store(true)
	}
	return len(line), nil
}
