package brokertest_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/olddir"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// oldData has the files that earlier releases wrote in TestRecordOldData.
const oldData = "testdata/old"

// Three topics received oldRecords numbers under oldKeys keys. One was trimmed to oldStart, where a group stands too. A
// fourth topic received oldRecent numbers at the very end.
const (
	oldRecords = 70
	oldKeys    = 5
	oldStart   = 25
	oldRecent  = 3
)

// isAbortedInOldData leaves a whole segment without an aborted transaction.
func isAbortedInOldData(n int) bool { return n%3 == 0 && (n < 15 || n > 60) }

// eachFileIn calls visit with the files of a compressed tar archive.
func eachFileIn(t *testing.T, archive string, visit func(name string, content []byte)) {
	file, err := os.Open(archive)
	noError(t, err)
	defer file.Close() // only read
	uncompressed, err := gzip.NewReader(file)
	noError(t, err)
	for files := tar.NewReader(uncompressed); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		noError(t, err)
		content, err := io.ReadAll(files)
		noError(t, err)
		if header.Typeflag == tar.TypeReg {
			visit(header.Name, content)
		}
	}
}

// extract extracts an archive into dir, and returns dir. If stopAt isn't empty, it stops before the first name with that prefix.
func extract(t *testing.T, archive, dir, stopAt string) string {
	hasStopped := false
	eachFileIn(t, archive, func(name string, content []byte) {
		hasStopped = hasStopped || (stopAt != "" && strings.HasPrefix(name, stopAt))
		if !hasStopped {
			name = filepath.Join(dir, name)
			noError(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, content, 0o600)))
		}
	})
	return dir
}

func startOnOldData(t *testing.T, dir string) *brokertest.Broker {
	oneNodeOnly(t, "the data is of a single broker")
	return brokertest.Start(t, brokertest.Dir(dir), brokertest.Set("offsets.retention.minutes", "100000000"))
}

func numbers(from, to int) (values []string) {
	for n := from; n < to; n++ {
		values = append(values, fmt.Sprintf("%03d", n))
	}
	return values
}

// expectOldData appends a last record to each topic, and checks everything before it.
func expectOldData(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	ctx := testContext(t)
	var committed []string
	for n, value := range numbers(0, oldRecords) {
		if !isAbortedInOldData(n) {
			committed = append(committed, value)
		}
	}
	writer := newClient(t, b, kgo.TransactionalID("writer"))
	for topic, want := range map[string][]string{
		"trimmed": numbers(oldStart, oldRecords), "compacted": numbers(oldRecords-oldKeys, oldRecords),
		"transactions": committed, "recent": numbers(0, oldRecent),
	} {
		noError(t, writer.BeginTransaction())
		noError(t, writer.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte("last"), Value: []byte("last")}).FirstErr())
		noError(t, writer.EndTransaction(ctx, kgo.TryCommit))
		var got []string
		latest := map[string]string{}
		reader := newClient(t, b, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		for latest["last"] == "" {
			fetches := reader.PollFetches(ctx)
			noError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) {
				got = append(got, string(r.Value))
				latest[string(r.Key)] = string(r.Value)
			})
		}
		reader.Close()
		if topic == "compacted" {
			got = slices.Sorted(maps.Values(latest))
		}
		if want = append(want, "last"); !slices.Equal(got, want) {
			t.Errorf("topic %s has %v, want %v", topic, got, want)
		}
	}
	offsets, err := kadm.NewClient(writer).FetchOffsets(ctx, "readers")
	if got, _ := offsets.Lookup("trimmed", 0); err != nil || got.At != oldStart {
		t.Errorf("the group is at %+v, %v", got, err)
	}
}

func TestOldDataOpens(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	archives, err := os.ReadDir(oldData)
	noError(t, err)
	for _, archive := range archives {
		t.Run(archive.Name(), func(t *testing.T) {
			b := startOnOldData(t, extract(t, filepath.Join(oldData, archive.Name()), t.TempDir(), ""))
			b.Restart() // this start finds what the first has converted
			expectOldData(t, b)
		})
	}
}

// When afc7905 was killed, it had synced only the first batch of this segment. The other two were durable only in the journal.
const (
	journaledSegment = "recent-0/00000000000000000000.log"
	syncedBytes      = 50_085
)

func TestOldJournalRestoresRecordsAfterAPowerFailure(t *testing.T) {
	t.Parallel()
	expectOldData(t, startOnOldData(t, afterPowerFailure(t)))
}

func TestOldArchiveMustBeCompleteAndAlone(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const archive = oldData + "/d40fd669-archive.tar.gz"
	used := extract(t, archive, t.TempDir(), "")
	b := startOnOldData(t, used)
	b.Stop()
	for why, dir := range map[string]string{
		"has run there before": extract(t, archive, used, ""),
		"only a part of":       extract(t, archive, t.TempDir(), "recent-0"),
	} {
		before, err := fs.Glob(os.DirFS(dir), "*")
		noError(t, err)
		b.Config().DataDir = dir
		if err := b.TryStart(); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("the start returns %v, want %q", err, why)
		}
		if after, err := fs.Glob(os.DirFS(dir), "*"); err != nil || !slices.Equal(after, before) {
			t.Errorf("the directory had %v, and now has %v, %v", before, after, err)
		}
	}
}

// The power fails before each step of a conversion in turn. The next conversion must produce the same files.
func TestConversionOfOldDataSurvivesACrash(t *testing.T) {
	t.Parallel()
	convert := func(disk vfs.FS) {
		_, err := olddir.Convert(storage.Env{FS: disk, Now: time.Now, Logger: zerolog.Nop()}, "data")
		noError(t, err)
	}
	results := func(disk vfs.FS) (contents []string) {
		for _, name := range []string{"meta.properties", "members.json", "quorum/" + quorum.EndFile, journaledSegment} {
			content, err := vfs.ReadFile(disk, path.Join("data", name))
			noError(t, err)
			contents = append(contents, string(content))
		}
		names, err := disk.List("data")
		noError(t, err)
		isObsolete := func(name string) bool { return name == "backup.begin" || strings.HasPrefix(name, "journal.") }
		if slices.ContainsFunc(names, isObsolete) {
			t.Errorf("the directory still has %v", names)
		}
		return contents
	}
	for _, archive := range []string{"afc7905-killed.tar.gz", "afc7905-archive.tar.gz"} {
		disk := vfs.NewMem()
		eachFileIn(t, filepath.Join(oldData, archive), func(name string, content []byte) {
			if name == journaledSegment && strings.Contains(archive, "killed") {
				content = content[:syncedBytes]
			}
			name = path.Join("data", name)
			noError(t, errors.Join(disk.MkdirAll(path.Dir(name)), vfs.WriteFile(disk, name, content, true)))
		})
		noError(t, disk.SyncAll("data"))

		random := rand.New(rand.NewPCG(1, 2))
		want := results(converted(disk.Kill(), convert))
		steps := 0
		convert(vfs.NewFaulty(disk, func(o vfs.Operation) error {
			steps++
			if o.Mutates() && o.Kind != vfs.KindWrite && !slices.Equal(results(converted(disk.Crash(random), convert)), want) {
				t.Errorf("%s: a crash before step %d, %+v, changes the result", archive, steps, o)
			}
			return nil
		}))

		book, err := node.OpenAddressBook(disk, "data", zerolog.Nop())
		if err != nil || book.Page().BrokerEpoch == nil {
			t.Errorf("%s: the address book has lost the broker's epoch: %v", archive, err)
		}
	}
}

func converted(disk *vfs.Mem, convert func(vfs.FS)) vfs.FS {
	convert(disk)
	return disk
}
