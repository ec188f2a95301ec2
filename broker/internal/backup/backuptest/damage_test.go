package backuptest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/bucket"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// damagedShop is a running broker whose backup a test damages.
type damagedShop struct {
	t      *testing.T
	dir    string
	broker *brokertest.Broker
	client *kgo.Client
}

func newDamagedShop(t *testing.T, topics ...string) *damagedShop {
	s := &damagedShop{t: t, dir: t.TempDir()}
	s.broker = brokertest.Start(t, backingUp(s.dir)...)
	s.client = connect(t, []string{s.broker.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, topic := range topics {
		createTopic(t, s.client, topic, 1, nil)
	}
	return s
}

// damage makes the backup lose what some partitions of a topic have so far.
func (s *damagedShop) damage(topic string, partitions int32) {
	awaitBackup(s.t, s.client)
	for p := range partitions {
		backups.Damage(s.t, s.broker.Addr(), s.dir, kafka.Partition{Topic: topic, Partition: p})
	}
}

func (s *damagedShop) lose() {
	awaitBackup(s.t, s.client)
	s.broker.Kill()
}

// refusal returns why a restore is refused, and the value that it offers for --restore-accept-loss.
func (s *damagedShop) refusal(cfg broker.Config) (text, id string) {
	s.t.Helper()
	cfg.DataDir = cmp.Or(cfg.DataDir, s.t.TempDir())
	cfg.Listen = "127.0.0.1:0"
	cfg.Restore.URL = s.dir
	b, err := broker.Start(s.t.Context(), cfg)
	if err == nil {
		s.t.Fatal("the broker has started", b.Close())
	}
	if advice := regexp.MustCompile(`with --restore-accept-loss (\w+)`).FindStringSubmatch(err.Error()); advice != nil {
		id = advice[1]
	}
	return err.Error(), id
}

func (s *damagedShop) accepting(id string, more ...brokertest.Option) []brokertest.Option {
	return backingUp(s.dir, append(more, brokertest.Set("restore.url", s.dir), brokertest.Set("restore.accept.loss", id))...)
}

func expectParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("got %q, want %q in it", text, part)
		}
	}
}

func TestExactlyTheNamedLossIsAccepted(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	s := newDamagedShop(t, "orders", "audit", "ledger")
	produce(t, s.client, "orders", "a", "b")
	produce(t, s.client, "ledger", "x")
	s.damage("orders", 1)
	produce(t, s.client, "orders", "c")
	produce(t, s.client, "audit", "m")
	awaitBackup(t, s.client)
	dataDir := t.TempDir()
	_, first := s.refusal(broker.Config{})

	s.damage("audit", 1)
	s.lose()
	text, id := s.refusal(broker.Config{DataDir: dataDir, Backup: broker.BackupSettings{URL: s.dir}, Restore: broker.RestoreSettings{AcceptLoss: first}})
	expectParts(t, text, "not the loss that was accepted", "audit-0: offsets 0 to 0\n", "orders-0: offsets 0 to 1\n")

	restored := []string{brokertest.Start(t, s.accepting(id, brokertest.Dir(dataDir))...).Addr()}
	client := connect(t, restored)
	produce(t, client, "audit", "n")
	if records := readAll(t, restored, "audit")[0]; len(records) != 1 || records[0].Offset != 1 {
		t.Errorf("audit has %v, want one record at offset 1", records)
	}
	expectValues(t, restored, "orders", "c")
	expectValues(t, restored, "ledger", "x")

	// The backup's next instant doesn't need the damaged extents.
	awaitBackup(t, client)
	dataDir = t.TempDir()
	text, _ = s.refusal(broker.Config{DataDir: dataDir, Restore: broker.RestoreSettings{AcceptLoss: id}})
	expectParts(t, text, "the backup is intact", "without --restore-accept-loss")
	expectValues(t, []string{brokertest.Start(t, brokertest.Dir(dataDir), brokertest.Set("restore.url", s.dir)).Addr()}, "orders", "c")
}

func TestAllReplicasStartAfterTheDamage(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	old := brokertest.StartCluster(t, 3, backingUp(dir)...)
	s := &damagedShop{t: t, dir: dir, client: connect(t, old.Addrs())}
	createTopic(t, s.client, "orders", 1, nil)
	produce(t, s.client, "orders", "a", "b")
	awaitBackup(t, s.client)
	for _, name := range filesIn(t, dir, "packs") {
		noError(t, os.Truncate(name, 1))
	}
	produce(t, s.client, "orders", "c")
	awaitBackup(t, s.client)
	for i := range old.Size() {
		old.Node(i).Kill()
	}

	_, id := s.refusal(broker.Config{})
	restored := brokertest.StartCluster(t, 3, s.accepting(id)...)
	for i := range restored.Size() {
		restored.Node(i).Stop()
		expectValues(t, restored.Addrs(), "orders", "c")
		restored.Node(i).Restart()
	}
}

func TestTransactionsThatALossCutsStillEnd(t *testing.T) {
	t.Parallel()
	s := newDamagedShop(t, "orders")
	producers := map[string]*kgo.Client{}
	for _, name := range []string{"committed", "aborted", "open", "open and lost"} {
		producers[name] = connect(t, []string{s.broker.Addr()}, kgo.TransactionalID(name))
		noError(t, producers[name].BeginTransaction())
		produce(t, producers[name], "orders", "lost")
	}
	s.damage("orders", 1)
	for _, name := range []string{"committed", "aborted", "open"} {
		produce(t, producers[name], "orders", name)
	}
	noError(t, producers["committed"].EndTransaction(t.Context(), kgo.TryCommit))
	noError(t, producers["aborted"].EndTransaction(t.Context(), kgo.TryAbort))
	s.lose()

	_, id := s.refusal(broker.Config{})
	expectValues(t, []string{brokertest.Start(t, s.accepting(id)...).Addr()}, "orders", "committed")
}

func TestALostDecisionOnATransactionCannotBeAccepted(t *testing.T) {
	t.Parallel()
	s := newDamagedShop(t, "orders")
	producer := connect(t, []string{s.broker.Addr()}, kgo.TransactionalID("payer"))
	noError(t, producer.BeginTransaction())
	produce(t, producer, "orders", "a")
	s.damage("__transaction_state", 4)
	text, _ := s.refusal(broker.Config{})
	expectParts(t, text, "it is unknown whether a transaction", "choose another time")

	noError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	expectValues(t, []string{s.broker.Addr()}, "orders", "a")
	s.lose()
	text, id := s.refusal(broker.Config{})
	expectParts(t, text, "transactions that have ended")
	restored := []string{brokertest.Start(t, s.accepting(id)...).Addr()}
	producer = connect(t, restored, kgo.TransactionalID("payer"))
	noError(t, producer.BeginTransaction())
	produce(t, producer, "orders", "b")
	noError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	expectValues(t, restored, "orders", "a", "b")
}

func TestGroupsKeepTheOffsetsCommittedAfterTheDamage(t *testing.T) {
	t.Parallel()
	s := newDamagedShop(t, "orders")
	produce(t, s.client, "orders", "a", "b")
	commit := func(offset int64) {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, offset, -1)
		noError(t, kadm.NewClient(s.client).CommitAllOffsets(t.Context(), "billing", offsets))
	}
	commit(1)
	s.damage("__consumer_offsets", 4)
	commit(2)
	s.lose()

	text, id := s.refusal(broker.Config{})
	expectParts(t, text, "Groups lose the offsets")
	client := connect(t, []string{brokertest.Start(t, s.accepting(id)...).Addr()})
	committed, err := kadm.NewClient(client).FetchOffsets(t.Context(), "billing")
	if err != nil || committed["orders"][0].At != 2 {
		t.Errorf("the offsets are %v (%v)", committed, err)
	}
}

// unsteadyBucket passes the result of each ranged read to a function.
type unsteadyBucket struct {
	bucket.Bucket
	after func(buffer []byte) error
}

func (b unsteadyBucket) ReadAt(ctx context.Context, name string, buffer []byte, position int64) error {
	return errors.Join(b.Bucket.ReadAt(ctx, name, buffer, position), b.after(buffer))
}

func TestAFailedReadIsNoLoss(t *testing.T) {
	t.Parallel()
	dir, _ := backupOfOrders(t)
	restore := func(after func([]byte) error) error {
		store := storeOf(t, dir)
		store.Bucket = unsteadyBucket{store.Bucket, after}
		catalog, err := backup.OpenCatalog(store)
		noError(t, err)
		point, err := catalog.At(time.Time{})
		noError(t, err)
		log, err := storage.Open(storage.Env{FS: vfs.NewMem(), Now: time.Now}, "orders-0", storage.DefaultConfig())
		noError(t, err)
		defer log.Close()
		topic, _ := point.Image.Topic("orders")
		_, err = point.Restore([]backup.Target{{Topic: topic.ID, Log: log}}, "", func(_, _ int64) {})
		return err
	}
	var downloaded atomic.Int64
	noError(t, restore(func(buffer []byte) error { downloaded.Add(int64(len(buffer))); return nil }))
	if stored := bytesIn(t, dir, "packs"); downloaded.Load() != stored {
		t.Errorf("%d bytes were downloaded from an intact backup of %d", downloaded.Load(), stored)
	}
	var once sync.Once
	noError(t, restore(func(buffer []byte) error { once.Do(func() { buffer[0] ^= 1 }); return nil }))
	timeout := errors.New("timeout")
	if err := restore(func([]byte) error { return timeout }); !errors.Is(err, timeout) {
		t.Errorf("got %v, want the timeout", err)
	}
}

func TestALostManifestCostsOnlyTheInstantsThatNeedIt(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(path string) error{"missing": os.Remove, "damaged": func(path string) error { return os.Truncate(path, 20) }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newDamagedShop(t, "orders")
			produce(t, s.client, "orders", "a")
			awaitBackup(t, s.client)
			kept := len(filesIn(t, s.dir, "manifests"))
			for _, value := range []string{"b", "c"} {
				produce(t, s.client, "orders", value)
				awaitBackup(t, s.client)
			}
			s.broker.Kill()
			noError(t, lose(filesIn(t, s.dir, "manifests")[kept]))

			listed, err := offline.OpenBackup(t.Context(), s.dir)
			noError(t, err)
			last := slices.MaxFunc(listed.Times(), time.Time.Compare)
			expectParts(t, fmt.Sprint(listed.Unreadable()), "are lost")
			text, _ := s.refusal(broker.Config{})
			expectParts(t, text, "choose the time "+last.UTC().Format(time.RFC3339Nano))

			restored := []string{brokertest.Start(t, backingUp(s.dir, restoring(s.dir, last)...)...).Addr()}
			client := connect(t, restored)
			produce(t, client, "orders", "d")
			awaitBackup(t, client)
			expectValues(t, []string{brokertest.Start(t, restoring(s.dir, time.Time{})...).Addr()}, "orders", "a", "d")
		})
	}
}
