package personal

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func inMemory(t *testing.T) stream.Config {
	t.Parallel()
	return stream.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}}
}

func open(t *testing.T, config stream.Config, options ...Option) *Vault {
	t.Helper()
	v, err := OpenVault(t.Context(), config, "people", options...)
	must(t, err)
	t.Cleanup(v.Close)
	return v
}

func seal(t *testing.T, v *Vault, person, value string) Data[string] {
	t.Helper()
	d, err := v.Seal(t.Context(), person, value)
	must(t, err)
	return d
}

func expect(t *testing.T, v *Vault, d Data[string], want string, wantErr error) {
	t.Helper()
	if got, err := v.Open(t.Context(), d); got != want || !errors.Is(err, wantErr) {
		t.Fatalf("open %s: got %q, %v, want %q, %v", d, got, err, want, wantErr)
	}
}

// A program that opens a value and seals it again must not lose the fields that another version has written.
func TestOpenLosesNoField(t *testing.T) {
	type address struct{ City, Street string }
	type profile struct {
		Name string
		Home address
		Tax  int64
	}
	type withoutStreet struct {
		Name string
		Home struct{ City string }
		Tax  int64
	}
	type tolerant struct {
		Name string
		Rest jsontext.Value `json:",embed"`
	}
	v := open(t, inMemory(t))
	ada := profile{"Ada", address{"London", "Piccadilly"}, 1<<60 + 1}
	sealed, err := v.Seal(t.Context(), "c1", ada)
	must(t, err)
	got, err := v.Open(t.Context(), Data[withoutStreet]{text: sealed.text})
	if err == nil || !strings.Contains(err.Error(), `the field "Street"`) || strings.Contains(err.Error(), "Piccadilly") || got != (withoutStreet{}) {
		t.Errorf("got %v and %v", got, err)
	}

	opened, err := v.Open(t.Context(), Data[tolerant]{text: sealed.text})
	must(t, err)
	opened.Name = "Ada King"
	ada.Name = "Ada King"
	again, err := v.Seal(t.Context(), "c1", opened)
	must(t, err)
	if back, err := v.Open(t.Context(), Data[profile]{text: again.text}); back != ada || err != nil {
		t.Errorf("got %v and %v", back, err)
	}
}

func TestSealOpenErase(t *testing.T) {
	config := inMemory(t)
	v, other := open(t, config), open(t, config)
	ada, bob := seal(t, v, "c.1/ü", "Ada"), seal(t, v, "c2", "Ada")
	type event struct{ Name, None Data[string] }
	var decoded event
	encoded, err := json.Marshal(event{Name: ada})
	must(t, errors.Join(err, json.Unmarshal(encoded, &decoded)))
	if decoded != (event{Name: ada}) || ada.Person() != "c.1/ü" || len(seal(t, v, "c2", "Ada Lovelace").text) != len(bob.text) {
		t.Errorf("%s became %v", encoded, decoded)
	}
	if err := json.Unmarshal([]byte(`{"Name": "Ada"}`), &decoded); err == nil || strings.Contains(err.Error(), "Ada") {
		t.Errorf("plain text: got %v", err)
	}
	_, first, _ := split(bob.text)
	_, second, _ := split(seal(t, v, "c2", "Bob").text)
	if bytes.Equal(first[:nonceSize], second[:nonceSize]) {
		t.Error("two values have the same nonce")
	}
	expect(t, other, ada, "Ada", nil)
	expect(t, other, Data[string]{}, "", nil)
	expect(t, other, Data[string]{text: strings.TrimSuffix(bob.text, "c2") + "c.1/ü"}, "", ErrNoKey)
	expect(t, other, Data[string]{text: bob.text + "-unknown"}, "", ErrNoKey)

	must(t, v.Erase(t.Context(), "c.1/ü"))
	expect(t, v, ada, "", ErrErased)
	await.True(t, "the other vault has seen the erasure", func() bool { _, err := other.Open(t.Context(), ada); return errors.Is(err, ErrErased) })
	later := open(t, config)
	expect(t, later, ada, "", ErrErased)
	expect(t, later, bob, "Ada", nil)
	if _, err := later.Seal(t.Context(), "c.1/ü", "Ada"); !errors.Is(err, ErrErased) {
		t.Errorf("a late retry: got %v", err)
	}
	later.Close()
	if name, err := later.Open(t.Context(), bob); err == nil || errors.Is(err, ErrNoKey) {
		t.Errorf("after Close: got %q, %v", name, err)
	}
}

// Odd people are erased while they get their keys. Each vault opens what the next one has just sealed.
func TestVaultsRace(t *testing.T) {
	config := inMemory(t)
	const people = 60
	var vaults [3]*Vault
	var sealed [len(vaults)][people]Data[int]
	var wait sync.WaitGroup
	for i := range vaults {
		wait.Go(func() { vaults[i], _ = OpenVault(t.Context(), config, "people") })
	}
	wait.Wait()
	if slices.Contains(vaults[:], nil) {
		t.Fatal("vaults cannot create their topic at the same time")
	}
	for i, v := range vaults {
		defer v.Close()
		for n := range people {
			wait.Go(func() {
				d, err := v.Seal(t.Context(), fmt.Sprint(n), n)
				got := n
				sealed[i][n] = d
				if err == nil {
					got, err = vaults[(i+1)%len(vaults)].Open(t.Context(), d)
				}
				if erased := n%2 == 1 && errors.Is(err, ErrErased); !erased && (err != nil || got != n) {
					t.Errorf("person %d: got %d, %v", n, got, err)
				}
			})
			if n%2 == 1 && n%len(vaults) == i {
				wait.Go(func() {
					if err := v.Erase(t.Context(), fmt.Sprint(n)); err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
	wait.Wait()
	later := open(t, config)
	for n := range people {
		d, err := later.Seal(t.Context(), fmt.Sprint(n), n)
		notErased := n%2 == 1 && !errors.Is(err, ErrErased)
		sealedDifferently := n%2 == 0 && (d != sealed[0][n] || d != sealed[1][n] || d != sealed[2][n])
		if notErased || sealedDifferently {
			t.Errorf("person %d: got %v, %v after %v, %v and %v", n, d, err, sealed[0][n], sealed[1][n], sealed[2][n])
		}
	}
	await.True(t, "all keys of erased people have tombstones", func() bool { return len(later.keys.tombstones()) == 0 })
}

// gate is a network that can hold back everything that it receives.
type gate struct{ closed atomic.Bool }

type gatedConn struct {
	net.Conn
	gate *gate
}

func (g *gate) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	return gatedConn{conn, g}, err
}

func (c gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for c.gate.closed.Load() {
		time.Sleep(time.Millisecond)
	}
	return n, err
}

func TestVaultThatIsCutOff(t *testing.T) {
	config := inMemory(t)
	v := open(t, config)
	ada := seal(t, v, "ada", "Ada")
	var network gate
	config.Dialer = network.dial
	cut := open(t, config, func(v *Vault) { v.lease = 50 * time.Millisecond })
	defer network.closed.Store(false)
	briefly := func(d Data[string]) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := cut.Open(ctx, d)
		return err
	}
	network.closed.Store(true)
	bob := seal(t, v, "bob", "Bob")
	if err := briefly(bob); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a key that the vault has not seen: got %v", err)
	}
	must(t, v.Erase(t.Context(), "ada"))
	await.True(t, "the vault stops opening", func() bool { return briefly(ada) != nil })
	network.closed.Store(false)
	expect(t, cut, ada, "", ErrErased)
	expect(t, cut, bob, "Bob", nil)
}

func TestTopicIsChecked(t *testing.T) {
	config := inMemory(t)
	v := open(t, config)
	c := v.topic.Client
	must(t, c.CreateTopics(t.Context(), client.NewTopic{Name: "plain", Partitions: 1, Replication: -1},
		client.NewTopic{Name: "wide", Partitions: 2, Replication: -1},
		client.NewTopic{Name: "compacted", Partitions: 1, Replication: -1, Config: map[string]string{"cleanup.policy": "compact"}}))
	for topic, want := range map[string]string{
		"plain": "--config cleanup.policy=compact", "wide": "2 partitions", "compacted": "--config message.timestamp.type=LogAppendTime",
		"people": "`leat topic alter people --config max.compaction.lag.ms=900000 --config segment.ms=900000`",
	} {
		if _, err := OpenVault(t.Context(), config, topic, EraseWithin(time.Hour)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("topic %s: got %v, want %s", topic, err, want)
		}
	}
	open(t, config, EraseWithin(48*time.Hour))
	must(t, c.AlterConfigs(t.Context(), client.TopicResource("people"), map[string]string{"max.compaction.lag.ms": "900000", "segment.ms": "900000"}))
	open(t, config, EraseWithin(time.Hour))

	seal(t, v, "ada", "Ada")
	if err := c.DeleteTopics(t.Context(), "people"); !strings.Contains(fmt.Sprint(err), "is protected") {
		t.Fatalf("delete the vault: got %v", err)
	}
	must(t, c.AlterConfigs(t.Context(), client.TopicResource("people"), map[string]string{"leat.protected": "false"}))
	must(t, c.DeleteTopics(t.Context(), "people"))
	_, err := vaulttopic.Default.Create(t.Context(), c, "people", 0)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	if d, err := v.Seal(ctx, "bob", "Bob"); err == nil || ctx.Err() != nil {
		t.Errorf("after the topic was replaced: got %v, %v", d, err)
	}
}

// filesWith returns the names of the files below a directory that contain a secret.
func filesWith(t *testing.T, dir string, s secret) (names []string) {
	for complete := false; !complete; { // a file can be replaced during the search
		names = nil
		err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			content, err := os.ReadFile(name)
			if bytes.Contains(content, s[:]) {
				names = append(names, entry.Name())
			}
			return err
		})
		complete = !errors.Is(err, fs.ErrNotExist)
		if complete {
			must(t, err)
		}
	}
	return names
}

// eraseFromDisk erases two people, and returns their secrets when the files of the topic no longer have them. It calls sealed
// when they have their keys. The second erasure is one whose process has ended before it wrote the tombstone.
func eraseFromDisk(t *testing.T, address, topicDir string, within time.Duration, sealed func()) (secrets []secret) {
	config := stream.Config{Bootstrap: []string{address}}
	v := open(t, config, EraseWithin(within))
	stays := seal(t, v, "eve", "Eve")
	must(t, v.topic.Append(t.Context(), newKeyRecord("eve"))) // it has lost a race, and must not replace the first key
	for _, person := range []string{"ada", "bob"} {
		seal(t, v, person, person)
	}
	sealed()
	for _, person := range []string{"ada", "bob"} {
		s, err := v.keys.of(person)
		secrets = append(secrets, s)
		if err != nil || len(filesWith(t, topicDir, s)) == 0 {
			t.Fatalf("the search does not find the key of %s: %v", person, err)
		}
	}
	began := time.Now()
	must(t, v.Erase(t.Context(), "ada"))
	must(t, v.topic.Append(t.Context(), flagRecord("erased/bob")))
	await.True(t, "the keys have left the files of the topic", func() bool {
		time.Sleep(100 * time.Millisecond) // the files are large
		return len(filesWith(t, topicDir, secrets[0])) == 0 && len(filesWith(t, topicDir, secrets[1])) == 0
	})
	t.Logf("the keys were gone after %v of %v", time.Since(began), within)
	later := open(t, config, EraseWithin(within))
	expect(t, later, stays, "Eve", nil)
	if _, err := later.Seal(t.Context(), "ada", "Ada"); !errors.Is(err, ErrErased) {
		t.Errorf("after the compaction: got %v", err)
	}
	later.Close()
	v.Close()
	return secrets
}

// keepBusy writes to other topics until stop is called. A broker uses its journal only for writes that arrive together.
func keepBusy(t *testing.T, address string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	for _, topic := range []string{"a", "b", "c"} {
		v, err := OpenVault(ctx, stream.Config{Bootstrap: []string{address}}, topic)
		must(t, err)
		busy.Go(func() {
			defer v.Close()
			for v.topic.Append(ctx, flagRecord("heartbeat/")) == nil {
			}
		})
	}
	return func() { cancel(); busy.Wait() }
}

func TestKeyLeavesTheDisk(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(dir), brokertest.Set("log.cleaner.backoff.ms", "50"), brokertest.Set("log.segment.bytes", "1048576"))
	stop := keepBusy(t, b.Addr())
	secrets := eraseFromDisk(t, b.Addr(), filepath.Join(dir, "people-0"), 2*time.Second, stop)
	for _, s := range secrets {
		if files := filesWith(t, dir, s); len(files) > 0 {
			t.Errorf("the key is still in %v", files)
		}
	}
}

func TestKeyLeavesTheDiskOfKafka(t *testing.T) {
	address, dir := brokertest.FreeAddress(t), t.TempDir()
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "log.dirs="+dir, "log.cleaner.backoff.ms=200")
	for _, s := range eraseFromDisk(t, address, filepath.Join(dir, "people-0"), 8*time.Second, func() {}) {
		if files := filesWith(t, dir, s); len(files) > 0 {
			t.Errorf("the key is still in %v", files)
		}
	}
}
