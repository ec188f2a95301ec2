package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

var patientID = LogID{Topic: "topic", TopicID: [16]byte{1}}

// patient is a log with interleaved transactions, which tests damage and repair.
type patient struct {
	files   map[string][]byte
	batches []placedBatch
	visible map[int64]string // what a consumer of committed records reads
	end     int64
}

type placedBatch struct {
	record.Batch
	file string
	at   int
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openPatient(t *testing.T, disk vfs.FS) (*Directory, *Log) {
	t.Helper()
	d, err := OpenDirectory(testEnv(disk), "data")
	succeed(t, err)
	cfg := smallConfig()
	cfg.SegmentBytes = 600
	l, err := d.Log(patientID, cfg)
	succeed(t, err)
	return d, l
}

// newPatient returns the files after a clean stop or after kill -9.
func newPatient(t *testing.T, clean bool) *patient {
	disk := vfs.NewMem()
	d, l := openPatient(t, disk)
	defer d.Close()
	sequences := map[int64]int32{}
	// A step is a producer, followed by w for write, c for commit or a for abort. Producer 0 has no transactions.
	for n, step := range strings.Fields("0w 1w 2w 1a 1w 2c 2w 0w 1c 2a 1w 2w 1w 1a 1w 2c 0w 1c") {
		id := int64(step[0] - '0')
		batch := AppendMarker(nil, id, 0, step[1] == 'c', 0, epochStart.UnixMilli())
		if step[1] == 'w' {
			b := record.NewBuilder(record.CodecNone)
			if id > 0 {
				b.SetProducer(id, 0, sequences[id])
				b.SetTransactional()
			}
			for i := range 1 + n%3 {
				b.Append(epochStart.UnixMilli(), nil, fmt.Appendf(nil, "record %d of %d", i, n), nil)
				sequences[id]++
			}
			batch = b.Build(nil)
		}
		_, err := l.Append(batch, int32(n/5))
		succeed(t, err)
	}
	succeed(t, l.Sync())
	p := &patient{files: map[string][]byte{}, visible: committedValues(t, l), end: l.EndOffset()}
	if clean {
		succeed(t, d.Close())
	}
	names, err := disk.List(testDir)
	succeed(t, err)
	for _, name := range names {
		p.files[name], err = l.readIfExists(name)
		succeed(t, err)
		for at := 0; path.Ext(name) == logSuffix; {
			b, _, err := record.Parse(p.files[name][at:])
			if err != nil {
				break
			}
			p.batches = append(p.batches, placedBatch{b, name, at})
			at += len(b)
		}
	}
	return p
}

// committedValues reads a log like a consumer of committed records.
func committedValues(t *testing.T, l *Log) map[int64]string {
	t.Helper()
	if at, open := l.FirstUnstableOffset(l.EndOffset()); open {
		t.Fatalf("a transaction hangs at offset %d", at)
	}
	aborted, err := l.AbortedTransactions(nil, 0, l.EndOffset())
	succeed(t, err)
	values := map[int64]string{}
	skipping := map[int64]bool{}
	for next := l.StartOffset(); next < l.EndOffset(); {
		data, err := l.Read(nil, next, l.EndOffset(), 1, true)
		succeed(t, err)
		b := record.Batch(data)
		succeed(t, b.Validate())
		next = b.NextOffset()
		id := b.ProducerID()
		skipping[id] = !b.IsControl() && (skipping[id] || slices.Contains(aborted, AbortedTxn{id, b.BaseOffset()}))
		it := record.NewIterator(b, record.MaxRecordsBytes)
		for !b.IsControl() && !(b.IsTransactional() && skipping[id]) && it.Next() {
			values[it.Record().Offset] = string(it.Record().Value)
		}
		it.Close()
	}
	return values
}

// disk returns the log with other content in one file, or without that file if content is nil.
func (p *patient) disk(t *testing.T, file string, content []byte) *vfs.Mem {
	disk := vfs.NewMem()
	succeed(t, makeDir(disk, testDir))
	for name, data := range p.files {
		if name == file {
			data = content
		}
		if data != nil {
			succeed(t, vfs.ReplaceFile(disk, testDir, name, data))
		}
	}
	return disk
}

// repair repairs the log with a damaged file, checks it, and returns the number of missing offsets.
func (p *patient) repair(t *testing.T, what, file string, content []byte) (missing int64) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Fatal("the damage was:", what)
		}
	}()
	disk := p.disk(t, file, content)
	r, err := Repair(testEnv(disk), "data", "topic-0", RepairOptions{})
	succeed(t, err)
	if kept, _ := vfs.ReadFile(disk, path.Join(r.Original, file)); r.Damaged() && !bytes.Equal(kept, content) {
		t.Error("the original is gone")
	}
	for _, m := range r.Missing {
		missing += m.To - m.From
	}
	p.check(t, disk, r.Missing)
	return missing
}

// check expects a healthy log with exactly the committed records that were not reported as missing.
func (p *patient) check(t *testing.T, disk vfs.FS, missing []Missing) {
	t.Helper()
	d, l := openPatient(t, disk)
	defer d.Close()
	want := maps.Clone(p.visible)
	for _, m := range missing {
		maps.DeleteFunc(want, func(offset int64, _ string) bool { return m.From <= offset && offset < m.To })
	}
	if got := committedValues(t, l); !maps.Equal(got, want) {
		t.Errorf("missing %v\ngot  %v\nwant %v", missing, got, want)
	}
	for v, done := l.Verifier(), false; !done; {
		var err error
		_, done, err = v.Step(1 << 20)
		succeed(t, err)
	}
	if info, err := l.Append(batchOf(1, 10, "new"), 3); err != nil || info.BaseOffset != p.end {
		t.Errorf("the next record is at %d, want %d: %v", info.BaseOffset, p.end, err)
	}
}

func TestRepairOfFlippedBits(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, clean := range []bool{true, false} {
		p := newPatient(t, clean)
		for n, b := range p.batches {
			if !clean && b.file != p.batches[len(p.batches)-1].file {
				continue // only the last segment differs
			}
			step := slow.Size(7, 1)
			for at := n % step; at < len(b.Batch); at += step {
				content := slices.Clone(p.files[b.file])
				bit := (at + n) % 8
				content[b.at+at] ^= 1 << bit
				what := fmt.Sprintf("bit %d of byte %d of batch %d, clean stop %v", bit, at, n, clean)
				want := int64(b.Count())
				if b.IsControl() || at <= 16 { // offset, length, epoch and magic
					want = 0
				}
				if got := p.repair(t, what, b.file, content); got != want {
					t.Fatalf("%s: %d offsets are missing, want %d", what, got, want)
				}
			}
		}
	}
}

func TestRepairOfDestroyedBatches(t *testing.T) {
	t.Parallel()
	for _, clean := range []bool{true, false} {
		p := newPatient(t, clean)
		for n, b := range p.batches {
			for m := n; m < len(p.batches) && p.batches[m].file == b.file; m++ {
				content := slices.Clone(p.files[b.file])
				last := p.batches[m]
				clear(content[b.at+n%2*30 : last.at+len(last.Batch)])
				what := fmt.Sprintf("zeros in batches %d to %d, clean stop %v", n, m, clean)
				// After a clean stop, the indexes know the outcomes of all transactions.
				if got, want := p.repair(t, what, b.file, content), last.NextOffset()-b.BaseOffset(); clean && got != want {
					t.Fatalf("%s: %d offsets are missing, want %d", what, got, want)
				}
			}
			if clean {
				p.repair(t, fmt.Sprint("the file ends in batch ", n), b.file, p.files[b.file][:b.at+n%2*70])
			}
		}
		p.repair(t, "a segment is gone", p.batches[8].file, nil)
		p.repair(t, "topic id", partitionMetadata, []byte("x"))
		if r, err := Repair(testEnv(p.disk(t, "", nil)), "data", "topic-0", RepairOptions{}); err != nil || r.Damaged() || r.Original != "" {
			t.Errorf("repair of a healthy log: %+v, %v", r, err)
		}
	}
}

func TestRepairKeepsGapsOfCompaction(t *testing.T) {
	t.Parallel()
	p := newPatient(t, true)
	gone, hit := p.batches[0], p.batches[16]
	p.files[gone.file] = p.files[gone.file][len(gone.Batch):]
	p.files[cleanerCheckpointName] = encodeOffset("topic", 0, gone.NextOffset())
	delete(p.visible, 0)
	content := slices.Clone(p.files[hit.file])
	content[hit.at+70] ^= 1
	if got := p.repair(t, "a bit in a compacted log", hit.file, content); got != int64(hit.Count()) {
		t.Errorf("%d offsets are missing, want %d", got, hit.Count())
	}
}

func TestRepairSurvivesCrashes(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	p := newPatient(t, true)
	b := p.batches[7]
	content := slices.Clone(p.files[b.file])
	content[b.at+70] ^= 1
	for limit, done := 0, false; !done; limit++ {
		disk := p.disk(t, b.file, content)
		left := limit
		_, _ = Repair(testEnv(vfs.NewFaulty(disk, func(vfs.Operation) error {
			left--
			if left < 0 {
				return errors.New("power failure")
			}
			return nil
		})), "data", "topic-0", RepairOptions{})
		done = left >= 0
		disk = disk.Crash(rand.New(rand.NewPCG(uint64(limit), 0)))
		if _, err := Repair(Env{FS: disk, Now: time.Now}, "data", "topic-0", RepairOptions{}); err != nil {
			t.Fatalf("after %d operations: %v", limit, err)
		}
		p.check(t, disk, []Missing{{From: b.BaseOffset(), To: b.NextOffset()}})
	}
}
