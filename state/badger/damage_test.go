package badger

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// image is the directory of a store as a crash would leave it, and what is in it.
type image struct {
	dir      string
	position int64
	rows     storetest.Model // at the last checkpoint
	// files are those that the checkpoint needs, with their paths in the directory of the store.
	files []fileSum
}

// imageOf copies an open store, whose last checkpoint has these rows.
func imageOf(t testing.TB, e *engine, rows storetest.Model) image {
	t.Helper()
	e.writing.Lock()
	defer e.writing.Unlock()
	info, err := os.Stat(filepath.Join(e.dir, checkpointName))
	must(t, err)
	i := image{t.TempDir(), e.position.Load().Offset, rows, append(slices.Clone(e.saved.files), fileSum{name: checkpointName, size: info.Size()})}
	for _, r := range e.recorded {
		for _, f := range r.files {
			i.files = append(i.files, fileSum{name: filepath.Join(runDir("", r.number), f.name), size: f.size})
		}
	}
	copyTree(t, e.dir, filepath.Join(i.dir, "0_0", storetest.Spec.Name))
	return i
}

// writeBatches puts n batches of 20 keys with values of about size bytes.
func writeBatches(t testing.TB, e *engine, m storetest.Model, n, size int) {
	t.Helper()
	for i := range n {
		b := &state.Batch{}
		for j := range 20 {
			key := fmt.Appendf(nil, "key-%03d", (len(m)*7+i*20+j)%400)
			value := fmt.Appendf(nil, "%d-%d-%s", len(m), i, strings.Repeat("x", size))
			b.Put(key, value)
		}
		must(t, e.Apply(b))
		m.Apply(b)
	}
}

// takeImage makes a store with tables, a large value and a saved buffer, a checkpoint, and writes after it; and copies it
// while it is open.
func takeImage(t testing.TB, after int) image {
	t.Helper()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 300 << 10 // some rows are spilled, others are in segments
	e := openStore(t, b)
	m := storetest.Model{}
	large := &state.Batch{}
	large.Put([]byte("large"), bytes.Repeat([]byte("large value "), 10_000))
	must(t, e.Apply(large))
	m.Apply(large)
	writeBatches(t, e, m, 10, 3000)
	must(t, e.Checkpoint(state.Position{Offset: 42, LeaderEpoch: 1}))
	rows := maps.Clone(m)
	writeBatches(t, e, m, after, 3000)
	return imageOf(t, e, rows)
}

// copyTree copies a directory. A merge may add and remove files meanwhile.
func copyTree(t testing.TB, from, to string) {
	t.Helper()
	must(t, filepath.WalkDir(from, func(path string, d os.DirEntry, err error) error {
		target := filepath.Join(to, strings.TrimPrefix(path, from))
		switch {
		case err != nil:
		case d.IsDir():
			err = os.MkdirAll(target, 0o755)
		default:
			err = copyFile(path, target)
		}
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	}))
}

func copyFile(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, content, 0o644)
}

// useEverything reads each page and each bucket of a store, since tables are verified on use.
func useEverything(e *engine) error {
	for _, r := range e.snapshot.runs {
		r.first = nil // include the expired rows
		if err := scan([]run{r}, nil, nil, false, func(row) bool { return true }); err != nil {
			return e.damaged(err)
		}
		for _, t := range r.tables {
			_, index := r.indexFor(t.last)
			buckets := uint64(len(index.buckets) / bucketBytes)
			width := math.MaxUint64 / buckets
			for n := range buckets {
				if _, err := index.appendPages(nil, hashedKey{hash: n*width + width/2}); err != nil {
					return e.damaged(err)
				}
			}
		}
	}
	return nil
}

// reopen damages a copy of the image, opens it and uses it. rebuilt reports whether the engine came up empty, at once
// or after reporting the damage. If it didn't, its contents are checked against the image.
func (i image) reopen(t testing.TB, name string, damage func(store string)) (rebuilt bool, log string) {
	t.Helper()
	dir := t.TempDir()
	copyTree(t, i.dir, dir)
	damage(filepath.Join(dir, "0_0", storetest.Spec.Name))
	b, logged := open(t, dir)
	opened, err := b.Open(context.Background(), "0_0", storetest.Spec)
	if err == nil && useEverything(opened.(*engine)) != nil {
		must(t, opened.Close())
		opened, err = b.Open(context.Background(), "0_0", storetest.Spec)
	}
	if err != nil {
		t.Fatalf("%s: open: %v", name, err)
	}
	defer func() { must(t, b.Close()) }()
	defer func() { must(t, opened.Close()) }()
	position, found := opened.Position()
	if !found {
		storetest.MustEqual(t, opened, storetest.Model{})
		return true, logged.String()
	}
	if position.Offset != i.position {
		t.Fatalf("%s: position %v, want %d", name, position, i.position)
	}
	storetest.MustEqual(t, opened, i.rows)
	return false, logged.String()
}

func (i image) sum(suffix string) fileSum {
	for _, m := range i.files {
		if strings.HasSuffix(m.name, suffix) {
			return m
		}
	}
	panic("the image has no " + suffix)
}

func flip(t testing.TB, path string, offset int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	must(t, err)
	b[0] ^= 1 << (offset % 8)
	_, err = f.WriteAt(b[:], offset)
	must(t, err)
}

// damages are the ways in which a file that the checkpoint needs can be damaged. at is a position in the file.
var damages = []struct {
	name string
	do   func(t testing.TB, path string, at int64)
}{
	{"flipped", flip},
	{"cut", func(t testing.TB, path string, at int64) { must(t, os.Truncate(path, at)) }},
	{"deleted", func(t testing.TB, path string, _ int64) { must(t, os.Remove(path)) }},
}

func TestDamageIsFoundAndTheStoreIsRebuilt(t *testing.T) {
	t.Parallel()
	i := takeImage(t, 3)
	check := func(name string, warns bool, damage func(t testing.TB, store string)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rebuilt, log := i.reopen(t, name, func(store string) { damage(t, store) })
			if !rebuilt || strings.Contains(log, "rebuilt from its changelog") != warns {
				t.Errorf("rebuilt: %v, log: %q", rebuilt, log)
			}
		})
	}
	check("directory deleted", false, func(t testing.TB, s string) { must(t, os.RemoveAll(s)) })
	check("runs deleted", true, func(t testing.TB, s string) { must(t, os.RemoveAll(runsDir(s))) })
	check("run replaced with another", true, func(t testing.TB, s string) {
		must(t, os.RemoveAll(runDir(s, 1)))
		copyTree(t, runDir(s, 2), runDir(s, 1))
	})
	for _, kind := range []string{checkpointName, bufferExt, contentsName, tablesName} {
		f := i.sum(kind)
		for _, d := range damages {
			places := slow.Size([]int64{f.size - 1}, []int64{f.size - 1, f.size / 2, 0})
			if d.name == "deleted" {
				places = places[:1]
			}
			for _, at := range places {
				check(fmt.Sprint(kind, " ", d.name, " at ", at), kind != checkpointName || d.name != "deleted", func(t testing.TB, s string) {
					d.do(t, filepath.Join(s, f.name), at)
				})
			}
		}
	}
}

func TestCrashIsNoDamage(t *testing.T) {
	t.Parallel()
	for _, after := range slow.Size([]int{10}, []int{0, 3, 10}) {
		i := takeImage(t, after)
		for name, damage := range map[string]func(store string){
			"as it is": func(string) {},
			"a save of the buffer was interrupted": func(s string) {
				buffer := i.sum(bufferExt)
				must(t, os.Truncate(filepath.Join(s, buffer.name), buffer.size+100))
				must(t, os.WriteFile(filepath.Join(s, bufferFileName(9999)), []byte("half"), 0o644))
			},
			"temporary files": func(s string) {
				must(t, os.WriteFile(filepath.Join(s, checkpointName+".new"), []byte("half"), 0o644))
				must(t, os.MkdirAll(runDir(s, 99), 0o755))
				must(t, os.WriteFile(filepath.Join(runDir(s, 99), tablesName), []byte("half a table"), 0o644))
			},
		} {
			if rebuilt, log := i.reopen(t, name, damage); rebuilt {
				t.Errorf("%d batches after the checkpoint, %s: rebuilt without need: %s", after, name, log)
			}
		}
	}
}

// The simulator has no real files, so it cannot run this package. This test takes its place for all of its file formats. A
// store gets random writes, spills, merges, checkpoints and restarts. From time to time, a copy of it must open with exactly
// the rows of the checkpoint, and a copy with one damaged file must be rebuilt.
func TestRandomCrashesAndDamage(t *testing.T) {
	t.Parallel()
	for seed := range slow.Size[uint64](1, 3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { crashAndDamage(t, rand.New(rand.NewPCG(seed, 9))) })
	}
}

func crashAndDamage(t *testing.T, random *rand.Rand) {
	b, _ := open(t, t.TempDir())
	b.config.fanIn = scanFanIn
	b.config.bufferBytes = 60 << 10
	e := openStore(t, b)
	m := storetest.Model{}
	durable := storetest.Model{}
	must(t, e.Checkpoint(state.Position{}))
	for step := range slow.Size[int64](30, 60) {
		batch := randomWrites(random, 1+random.IntN(80), 400)
		if random.IntN(6) == 0 {
			batch.DeleteBefore(fmt.Append(nil, "key-", random.IntN(400)))
		}
		m.Apply(batch)
		must(t, e.Apply(batch))
		switch random.IntN(10) {
		case 0, 1, 2:
			must(t, e.Checkpoint(state.Position{Offset: step}))
			durable = maps.Clone(m)
		case 3:
			must(t, e.Close())
			// the later writes may stem from records that a restored broker has lost
			e = openStore(t, b)
			m = maps.Clone(durable)
		case 4, 5:
			i := imageOf(t, e, durable)
			if rebuilt, log := i.reopen(t, "crashed", func(string) {}); rebuilt {
				t.Fatalf("step %d: rebuilt without need: %s", step, log)
			}
			f := i.files[random.IntN(len(i.files))]
			d := damages[random.IntN(len(damages))]
			at := random.Int64N(f.size)
			if rebuilt, _ := i.reopen(t, d.name, func(s string) { d.do(t, filepath.Join(s, f.name), at) }); !rebuilt {
				t.Fatalf("step %d: %s was %s at %d, and that was not found", step, f.name, d.name, at)
			}
		}
		storetest.MustEqual(t, e, m)
	}
}

func TestAnotherKindOfStoreStartsOver(t *testing.T) {
	b, log := open(t, t.TempDir())
	e := openStore(t, b)
	must(t, e.Apply(storetest.Build("a=1")))
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	must(t, e.Close())
	window := state.Spec{Name: storetest.Spec.Name, Kind: state.Window, WindowSize: 1e9, Retention: 1e9}
	opened := storetest.OpenTask(t, b, "0_0", window)
	if _, found := opened.Position(); found || !strings.Contains(log.String(), "belongs to a key-value store") {
		t.Errorf("found %v: %s", found, log)
	}
	storetest.MustEqual(t, opened, storetest.Model{})
}

// flipText flips a bit of the first byte of a text in a run's tables.
func flipText(t *testing.T, r run, text string) {
	t.Helper()
	path := filepath.Join(r.dir, tablesName)
	content, err := os.ReadFile(path)
	must(t, err)
	flip(t, path, int64(bytes.Index(content, []byte(text))))
}

// The result of a merge has new checksums, so it must not contain damaged rows or lack any.
func TestMergeFindsDamage(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"in a row":        "to be found",
		"in a page's key": "b\x00\x00\x00\x00\x00\x00\x00\x01",
	} {
		b, _ := open(t, t.TempDir())
		e := openStore(t, b)
		large := strings.Repeat("v", pageBytes)
		spillBatch(t, e, storetest.Build("a=to be found"+large, "b="+large, "c="+large))
		flipText(t, e.snapshot.runs[0], text)
		_, err := e.runMerge(context.Background(), e.snapshot.runs, runSource{number: 9})
		if _, missing := os.Stat(runDir(e.dir, 9)); !errors.Is(err, state.ErrDamaged) || missing == nil {
			t.Errorf("%s: merge = %v, and its directory: %v", name, err, missing)
		}
	}
}

func TestFlipWhileOpenIsReportedAndRepaired(t *testing.T) {
	b, log := open(t, t.TempDir())
	b.config.bufferBytes = 1
	e := openStore(t, b)
	must(t, e.Apply(storetest.Build("key=a value to be found in the table", "other=1")))
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	flipText(t, e.snapshot.runs[0], "to be found")
	_, _, err := e.Get(nil, []byte("key"))
	if !errors.Is(err, state.ErrDamaged) {
		t.Errorf("get = %v, want ErrDamaged", err)
	}
	if err := e.Scan(nil, nil, false, func(_, _ []byte) bool { return true }); !errors.Is(err, state.ErrDamaged) {
		t.Errorf("scan = %v, want ErrDamaged", err)
	}
	if err := e.Checkpoint(state.Position{Offset: 2}); !errors.Is(err, state.ErrDamaged) {
		t.Errorf("checkpoint = %v, want ErrDamaged", err)
	}
	must(t, e.Close())
	if !strings.Contains(log.String(), "store damaged") {
		t.Errorf("log: %s", log)
	}
	e = openStore(t, b)
	if _, found := e.Position(); found {
		t.Error("the damaged store was opened again")
	}
}

// spillNumbers writes a run whose rows all have the same size, and returns them and the run's file.
func spillNumbers(t *testing.T, e *engine, rows int, value string) (storetest.Model, *os.File) {
	batch := &state.Batch{}
	for n := range rows {
		batch.Put(fmt.Appendf(nil, "key-%05d", n), bytes.Repeat([]byte(value), 200))
	}
	spillBatch(t, e, batch)
	m := storetest.Model{}
	m.Apply(batch)
	f, err := os.OpenFile(filepath.Join(runDir(e.dir, e.lastRun), tablesName), os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return m, f
}

// mustBeRightOrFail looks up each key in some runs, and scans from it in both directions. It counts the reads that fail.
func mustBeRightOrFail(t *testing.T, damage string, runs []run, m storetest.Model) (failed int) {
	t.Helper()
	keys := slices.Sorted(maps.Keys(m))
	check := func(read string, key string, isRight bool, err error) {
		if err != nil {
			failed++
		} else if !isRight {
			t.Fatalf("%s: the %s for %s has a wrong result", damage, read, key)
		}
	}
	for i, key := range keys {
		value, found, err := get(runs, nil, []byte(key))
		check("lookup", key, found && string(value) == m[key], err)
		check("test for older rows", key, mayHave(runs[len(runs)-1:], []byte(key)), nil)
		if i%4 != 1 {
			continue
		}
		var first string
		takeFirst := func(r row) bool {
			first = string(r.key) + string(r.value)
			return false
		}
		err = scan(runs, []byte(key), nil, false, takeFirst)
		check("scan", key, first == key+m[key], err)
		err = scan(runs, nil, []byte(key), true, takeFirst)
		check("reverse scan", key, first == keys[i-1]+m[keys[i-1]], err)
	}
	return failed
}

// The page cache may read any part of a file again, so damage can appear after that part was first verified. An older run
// has the same keys here, so a lookup that overlooks a row would return a stale value.
func TestDamageUnderAnOpenStoreNeverReachesAResult(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	spillNumbers(t, e, 64, "a")
	m, file := spillNumbers(t, e, 64, "b")
	runs := e.snapshot.runs
	intact := bytes.Clone(runs[1].data)
	try := func(damage string, at int, replacement []byte) {
		replacement = replacement[:min(len(replacement), len(intact)-at)]
		_, err := file.WriteAt(replacement, int64(at))
		must(t, err)
		failed := mustBeRightOrFail(t, fmt.Sprint(damage, " at ", at), runs, m)
		if failed == 0 && !bytes.Equal(runs[1].data, intact) {
			t.Errorf("%s at %d wasn't found", damage, at)
		}
		_, err = file.WriteAt(intact, 0)
		must(t, err)
	}
	for at := 0; at < len(intact); at += slow.Size(97, 41) {
		try("a flipped bit", at, []byte{intact[at] ^ 1<<(at%8)})
	}
	for at := 0; at < len(intact); at += 512 {
		try("a sector of zeros", at, make([]byte, 512))
		try("the rest of another run", at, runs[0].data[at:])
	}
	offsetOf := func(key string) int { return bytes.LastIndex(intact[:runs[1].tables[0].indexStart], []byte(key+"b")) }
	for name, distance := range map[string]int{
		"bucket": bucketBytes,
		"page":   offsetOf("key-00008") - offsetOf("key-00004"),
		"block":  offsetOf("key-00032") - offsetOf("key-00016"),
	} {
		for at := 0; at+2*distance <= len(intact); at += max(bucketBytes, distance/8) {
			try("a copy of the next "+name, at, intact[at+distance:min(at+3*distance, len(intact))])
		}
	}
	must(t, file.Truncate(0))
	if mustBeRightOrFail(t, "truncated", runs, m) == 0 {
		t.Error("the truncation wasn't found")
	}
}

// A copied block is valid only if it happens to have the same length as the one that it replaces. That depends on the run's
// random seed, and is true of about one run in twenty.
func TestScanFindsABlockInTheWrongPlace(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	for range 100 {
		m, file := spillNumbers(t, e, 64, "b")
		newest := e.snapshot.runs[len(e.snapshot.runs)-1:]
		intact := bytes.Clone(newest[0].data)
		blockLength := bytes.Index(intact, []byte("key-00032b")) - bytes.Index(intact, []byte("key-00016b"))
		_, err := file.WriteAt(intact[blockLength:3*blockLength], 0)
		must(t, err)
		mustBeRightOrFail(t, "a copy of the next block", newest, m)
		must(t, e.Clear())
	}
}

func FuzzDecodeRunParts(f *testing.F) {
	f.Add(appendRow(beginPage(nil, 1), row{key: []byte("key"), value: []byte("value")}))
	f.Add((&contents{seed: 1, tables: []tableInfo{{0, 10, 74, []byte("last")}}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := decodeContents(b); err == nil && !bytes.Equal(c.encode(), b) {
			t.Errorf("%x decodes to %+v", b, c)
		}
		b = bytes.Clone(b)
		if len(b) >= pageHeaderBytes {
			sealPage(b, 1)
		}
		var p page
		if p.load(b, 1) == nil && len(p.rows) == 0 {
			t.Errorf("%x is a page without rows", b)
		}
	})
}

var exampleCheckpoint = &checkpoint{
	kind:     state.Session,
	position: state.Position{Log: state.LogID{Cluster: "cluster", Topic: [16]byte{1}}, Offset: 7, LeaderEpoch: -1, AsOf: 9},
	buffer:   savedBuffer{4, 6, []fileSum{{name: "b", size: 20, crc: 2}}},
	runs: []runInfo{
		{number: 3, rows: 8, deletions: 5, first: []byte("a"), last: []byte("bc"), files: []fileSum{{"a", 10, 1}, {"b", 11, 2}}},
		{number: 4, rows: 1, first: []byte{}, last: []byte{}},
	},
}

func FuzzDecodeCheckpoint(f *testing.F) {
	f.Add(exampleCheckpoint.encode(nil))
	f.Add((&checkpoint{}).encode(nil))
	f.Add([]byte(checkpointMagic))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := decodeCheckpoint(b)
		if err != nil {
			if !errors.Is(err, errCheckpoint) {
				t.Fatalf("error %v does not wrap errCheckpoint", err)
			}
			return
		}
		if again := c.encode(nil); !bytes.Equal(again, b) {
			t.Fatalf("%x decodes to %+v, which encodes to %x", b, c, again)
		}
	})
}

func TestCheckpointIsReadAsWritten(t *testing.T) {
	c := exampleCheckpoint
	if now, err := decodeCheckpoint(c.encode(nil)); err != nil || !reflect.DeepEqual(now, c) {
		t.Errorf("got %+v, %v, want %+v", now, err, c)
	}
}

func TestOnlyDamageBlamesTheDisk(t *testing.T) {
	whole := exampleCheckpoint.encode(nil)
	whole[len(checkpointMagic)-1]--
	body := whole[:len(whole)-crc32.Size]
	older := binary.BigEndian.AppendUint32(bytes.Clone(body), crc32.Checksum(body, castagnoli))
	for want, file := range map[string][]byte{"another release has written": older, "look at the disk": whole} {
		dir := t.TempDir()
		store := filepath.Join(dir, "0_0", storetest.Spec.Name)
		must(t, os.MkdirAll(store, 0o755))
		must(t, os.WriteFile(filepath.Join(store, checkpointName), file, 0o644))
		b, log := open(t, dir)
		openStore(t, b)
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q: %s", want, log)
		}
	}
}

func TestCheckpointEndsAreChecked(t *testing.T) {
	whole := exampleCheckpoint.encode(nil)
	for n := range len(whole) - crc32.Size {
		sealed := binary.BigEndian.AppendUint32(bytes.Clone(whole[:n]), crc32.Checksum(whole[:n], castagnoli))
		if _, err := decodeCheckpoint(sealed); !errors.Is(err, errCheckpoint) {
			t.Fatalf("%d of %d bytes: %v", n, len(whole), err)
		}
	}
	with := func(files ...fileSum) *checkpoint { return &checkpoint{runs: []runInfo{{files: files}}} }
	for name, bad := range map[string]*checkpoint{
		"negative offset": {position: state.Position{Offset: -1}},
		"order":           with(fileSum{name: "b"}, fileSum{name: "a"}),
		"twice":           with(fileSum{name: "a"}, fileSum{name: "a"}),
		"path":            with(fileSum{name: "../a"}),
		"no name":         with(fileSum{}),
		"size":            with(fileSum{name: "a", size: -1}),
	} {
		if _, err := decodeCheckpoint(bad.encode(nil)); !errors.Is(err, errCheckpoint) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
