package backup

import (
	"bytes"
	"encoding/binary"
	"flag"
	"hash/crc32"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

var update = flag.Bool("update", false, "rewrite the golden manifest. Once its format has been released, add a new version instead")

const goldenFile = "testdata/manifest-version-1"

// goldenManifest has a distinct value in every field, so that swapping two fields changes its encoding.
func goldenManifest() *manifest {
	inVault := object{Manifest: 11, Random: 1 << 63, Vault: true, Size: 4000}
	return &manifest{
		header: header{Number: 12, Base: 10, Cluster: "cluster", Time: 1_700_000_000_000, Restorable: true, Oldest: 3, Floor: 9,
			TopicDefaults: map[string]string{"retention.ms": "-1", "min.insync.replicas": "2"}, Interval: 10 * time.Second, Retention: time.Hour,
			Receipt: 13},
		Image: []byte("image"),
		Edits: []edit{{Partition: partitionID{Topic: metadata.UUID{1, 2}, Index: 4, Retired: 8}, Start: 5, First: 1, End: 2,
			Vault: vault{Topic: "people", PurgeEvery: time.Minute, PurgedAt: 1_699_999_999_000, Unpurged: true},
			Added: []extent{{Object: inVault, Position: 100, Size: 200, From: 30, To: 40, Epoch: 6, Checksum: 0xfeedface}}}},
		Removed: []partitionID{idOf(metadata.UUID{3}, 7)},
		Points:  []point{{Number: 5, Base: 3, Time: 1_699_999_000_000}},
	}
}

// Backups outlive the version that wrote them. The test compares the uncompressed bytes, because a newer compressor may
// produce other ones.
func TestManifestFormatIsStable(t *testing.T) {
	want := goldenManifest()
	if *update {
		if err := os.WriteFile(goldenFile, must(want.encode()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored := must(os.ReadFile(goldenFile))
	if got, err := decodeManifest(stored); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the stored manifest reads as %+v (%v), want %+v", got, err, want)
	}
	plain := must(decompressor().DecodeAll(stored[len(manifestMagic)+1:len(stored)-crc32.Size], nil))
	if got := must(encoding.Marshal(want)); !bytes.Equal(got, plain) {
		t.Errorf("the manifest is written as\n%x, but was stored as\n%x", got, plain)
	}
}

func TestDamagedManifestIsRefused(t *testing.T) {
	data := must(goldenManifest().encode())
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 0x10
		for _, damaged := range [][]byte{flipped, data[:i]} {
			if _, err := decodeManifest(damaged); err == nil || !strings.Contains(err.Error(), "damaged") {
				t.Fatalf("damage at byte %d: got %v", i, err)
			}
		}
	}
}

func TestManifestOfNewerFormatIsRefused(t *testing.T) {
	_, err := decodeManifest(sealed(manifestVersion+1, must(encoding.Marshal(goldenManifest()))))
	if err == nil || !strings.Contains(err.Error(), "newer version") {
		t.Errorf("got %v", err)
	}
}

// sealed returns a stored manifest with the given content and a valid checksum.
func sealed(version byte, plain []byte) []byte {
	data := compressor().EncodeAll(plain, append([]byte(manifestMagic), version))
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// FuzzManifest decodes and applies a manifest whose checksum is valid, but whose content is arbitrary.
func FuzzManifest(f *testing.F) {
	golden := goldenManifest()
	before := &state{header: header{Number: 11, Base: 10}, chains: map[partitionID]chain{golden.Edits[0].Partition: chainOf(0, 10, 20, 30)}}
	f.Add(must(encoding.Marshal(golden)))
	f.Add(must(encoding.Marshal(must(before.with(golden)).manifestFor(header{Number: 13, Base: 13}, nil, before.chains))))
	f.Add([]byte("\xa1\x0a\x9a\x7f\xff\xff\xff"))                 // claims to have two billion edits
	f.Add([]byte("\xa1\x09\x5b\x00\x00\x00\x01\x00\x00\x00\x00")) // claims to have an image of 4 GiB
	f.Fuzz(func(t *testing.T, plain []byte) {
		data := sealed(manifestVersion, plain)
		var start, end runtime.MemStats
		runtime.ReadMemStats(&start)
		m, err := decodeManifest(data)
		runtime.ReadMemStats(&end)
		if used := end.TotalAlloc - start.TotalAlloc; used > uint64(8<<20+1000*len(plain)) {
			t.Fatalf("decoding %d bytes allocated %d", len(plain), used)
		}
		if err != nil {
			return
		}
		after, err := before.with(m)
		if err != nil {
			return
		}
		// Whatever is accepted can be written again.
		complete := after.manifestFor(header{Number: 20, Base: 20}, after.image, after.chains)
		again := must((&state{}).with(must(decodeManifest(must(complete.encode())))))
		for id, c := range after.chains {
			if !c.equal(again.chains[id]) {
				t.Fatalf("chain %+v became %+v", c, again.chains[id])
			}
		}
	})
}
