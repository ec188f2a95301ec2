package storage

import (
	"bytes"
	"errors"
	"path"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// replicatedLog returns a closed directory whose log has other replicas, the names of its full segments and its
// batches. Two copies of the log are in one/orders-0 and two/orders-0.
func replicatedLog(t *testing.T, compacted bool) (disk *vfs.Mem, full []string, batches []byte) {
	t.Helper()
	disk = vfs.NewMem()
	d, l := logOfSegments(t, disk)
	for _, s := range l.segments[:len(l.segments)-1] {
		full = append(full, path.Base(s.file.name()))
	}
	batches = readAll(t, l)
	if compacted {
		mustSucceed(t, l.allowGaps())
	}
	mustSucceed(t, d.WriteCommitted([]Committed{{LogID{Topic: "orders"}, 60}}))
	mustSucceed(t, d.Close())
	names, err := disk.List("data/orders-0")
	mustSucceed(t, err)
	for _, dir := range []string{"one/orders-0", "two/orders-0"} {
		mustSucceed(t, disk.MkdirAll(dir))
		for _, name := range names {
			data, err := vfs.ReadFile(disk, path.Join("data/orders-0", name))
			mustSucceed(t, errors.Join(err, vfs.WriteFile(disk, path.Join(dir, name), data, true)))
		}
	}
	return disk, full, batches
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each copy has one half of the segment that the log has lost.
func TestRepairCombinesDamagedCopies(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		intact, full, want := replicatedLog(t, compacted)
		for _, name := range full {
			for _, missing := range []bool{true, false} {
				disk := intact.Kill()
				truncateFile(t, disk, "data/orders-0/"+name, 0)
				if missing {
					mustSucceed(t, disk.Remove("data/orders-0/"+name))
				}
				flipBit(t, disk, "one/orders-0/"+name, 100, 1)
				truncateFile(t, disk, "two/orders-0/"+name, fileSize(t, disk, "two/orders-0/"+name)-1)
				for _, copies := range [][]string{nil, {"one/orders-0"}} {
					if _, err := Repair(testEnv(disk), "data", "orders-0", RepairOptions{Copies: copies}); !errors.Is(err, ErrOthersMayHaveIt) {
						t.Fatalf("%s, missing %v, compacted %v: a repair from %v returns %v", name, missing, compacted, copies, err)
					}
				}
				r, err := Repair(testEnv(disk), "data", "orders-0", RepairOptions{Copies: []string{"one/orders-0", "two/orders-0"}})
				mustSucceed(t, err)
				if got := readAll(t, mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1)); !bytes.Equal(got, want) {
					t.Errorf("%s, missing %v, compacted %v: the log has other batches than before: %+v", name, missing, compacted, r)
				}
			}
		}
	}
}

// If the start moved, the followers would delete their copies of the lost segment.
func TestRepairKeepsTheStartOfTheLog(t *testing.T) {
	disk, full, _ := replicatedLog(t, false)
	mustSucceed(t, disk.Remove("data/orders-0/"+full[0]))
	r, err := Repair(testEnv(disk), "data", "orders-0", RepairOptions{AcceptLoss: true})
	mustSucceed(t, err)
	if l := mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1); l.StartOffset() != 0 || len(r.Missing) != 1 || r.Missing[0].From != 0 {
		t.Errorf("the log starts at %d, and misses %v", l.StartOffset(), r.Missing)
	}
}

func TestRepairTakesNothingFromUnfitCopies(t *testing.T) {
	for name, test := range map[string]struct {
		file    string
		content []byte
		want    error
	}{
		"other topic":       {"one/orders-0/" + partitionMetadata, encodeTopicID([16]byte{9}), errUnfit},
		"removed tombstone": {"data/orders-0/" + removalCheckpointName, encodeOffset("orders", 0, 50), errUnfit},
		"other leader":      {"data/orders-0/" + epochCheckpointName, (&epochs{entries: []epochEntry{{epoch: 7}}}).encode(), ErrOthersMayHaveIt},
	} {
		disk, full, _ := replicatedLog(t, true)
		mustSucceed(t, errors.Join(disk.Remove("data/orders-0/"+full[1]), vfs.WriteFile(disk, test.file, test.content, true)))
		if r, err := Repair(testEnv(disk), "data", "orders-0", RepairOptions{Copies: []string{"one/orders-0"}}); !errors.Is(err, test.want) || r.Borrowed > 0 {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

// Any tombstone that had expired made all copies unfit, although each of them had applied it.
func TestRepairTakesFromCopiesThatAreCompactedFarEnough(t *testing.T) {
	for _, test := range []struct {
		removed, cleaned [2]int64 // of the log and of its copy
		fit              bool
	}{
		{[2]int64{50, 50}, [2]int64{56, 54}, true},
		{[2]int64{50, 0}, [2]int64{56, 50}, true},
		{[2]int64{0, 50}, [2]int64{40, 56}, true},
		{[2]int64{50, 0}, [2]int64{56, 48}, false},
		{[2]int64{0, 50}, [2]int64{2, 56}, false},
	} {
		disk, full, want := replicatedLog(t, true)
		mustSucceed(t, disk.Remove("data/orders-0/"+full[1]))
		for i, dir := range []string{"data/orders-0/", "one/orders-0/"} {
			mustSucceed(t, vfs.WriteFile(disk, dir+removalCheckpointName, encodeOffset("orders", 0, test.removed[i]), true))
			mustSucceed(t, vfs.WriteFile(disk, dir+cleanerCheckpointName, encodeOffset("orders", 0, test.cleaned[i]), true))
		}
		_, err := Repair(testEnv(disk), "data", "orders-0", RepairOptions{Copies: []string{"one/orders-0"}})
		if (err == nil) != test.fit || (err != nil && !errors.Is(err, errUnfit)) {
			t.Errorf("%+v: %v", test, err)
		} else if test.fit && !bytes.Equal(readAll(t, mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1)), want) {
			t.Errorf("%+v: the log has other batches than before", test)
		}
	}
}

// Other replicas copy DeletedBelow, so a lost segment must not count as deleted until a client asks for that.
func TestLostFirstSegmentIsNotDeleted(t *testing.T) {
	for _, losesList := range []bool{false, true} {
		disk, full, _ := replicatedLog(t, false)
		mustSucceed(t, disk.Remove("data/orders-0/"+full[0]))
		if losesList {
			mustSucceed(t, disk.Remove("data/orders-0/"+inventoryName))
		}
		l := mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1)
		before, start := l.DeletedBelow(), l.StartOffset()
		mustSucceed(t, l.AdvanceStart(1))
		if before != 0 || l.DeletedBelow() != 1 || l.StartOffset() != start {
			t.Errorf("losesList %v: deleted below %d and then %d, want 0 and 1. The start moved from %d to %d", losesList, before, l.DeletedBelow(), start, l.StartOffset())
		}
	}
}

// The list of segments can be lost together with a segment.
func TestLogWithoutItsListOfSegments(t *testing.T) {
	for _, test := range []struct {
		compacted, losesFirst, unproven bool
	}{{false, false, false}, {false, true, true}, {true, false, true}} {
		disk, full, _ := replicatedLog(t, test.compacted)
		mustSucceed(t, disk.Remove("data/orders-0/"+inventoryName))
		if test.losesFirst {
			mustSucceed(t, disk.Remove("data/orders-0/"+full[0]))
		}
		if l := mustLog(t, mustOpenDirectory(t, disk), "orders", 0, 1); l.Unproven() != test.unproven || l.Doubtful() != test.unproven {
			t.Errorf("%+v: unproven %v, doubtful %v", test, l.Unproven(), l.Doubtful())
		}
	}
}
