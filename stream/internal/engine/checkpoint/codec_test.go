package checkpoint

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/state"
)

const noon = 1769860800000

func encode(t testing.TB, value interface{ Encode() (string, error) }) string {
	t.Helper()
	metadata, err := value.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return metadata
}

type example struct {
	name       string
	checkpoint Checkpoint
	// maxSize is what format 2 needed. Exceeding it would make commits more expensive than they were.
	maxSize int
}

// typical returns the checkpoints of common kinds of tasks. Each commit writes one per active partition.
func typical() []example {
	base := Checkpoint{
		TopicID:    [16]byte([]byte("0123456789abcdef")),
		Task:       Task{Commits: 1234, StreamTime: noon, LatestTurn: plan.Turn{Time: noon}},
		Provenance: Provenance{Cluster: SumOf("cluster")},
	}

	stateless := base
	stateless.Input.Clock = &Clock{Time: watermark.PartitionTime{Time: noon, Jump: plan.NoTime}}
	stateless.Provenance.At = noon / 1000
	stateless.Provenance.Last = Witness{Offset: 123456, Timestamp: noon, Fingerprint: 0x5c99c121a1ee4d83}

	rekeying := stateless
	rekeying.Task.Promises = Promises{}.With("by-city", plan.Watermark{Time: noon})
	rekeying.Input.Reached = noon

	windowed := base
	windowed.Task.LatestTurn = plan.Turn{Time: noon, Rank: 2048, Partition: 200, Offset: 123456, Path: "\x01"}
	windowed.Work.Holding = SetOf([]string{"minutes"})
	windowed.Input.Writers = &Writers{Applied: plan.Watermark{Time: noon}, Due: noon + 60_000}
	windowed.Changelogs = ChangelogEnds{}.With("minutes", 200, state.LogID{}, 54321)

	return []example{{"stateless", stateless, 123}, {"rekeying", rekeying, 171}, {"windowed", windowed, 160}}
}

func TestTypicalSize(t *testing.T) {
	for _, e := range typical() {
		if size := len(encode(t, e.checkpoint)); size > e.maxSize {
			t.Errorf("%s: %d bytes, want at most %d", e.name, size, e.maxSize)
		}
	}
}

// TestGolden decodes stored metadata. If it fails, running apps would misread their checkpoints after an upgrade.
// After merely renaming a field, run it with -rewrite.
func TestGolden(t *testing.T) {
	datadriven.RunTest(t, "testdata/golden", func(t *testing.T, d *datadriven.TestData) string {
		fields, err := Describe(d.Input)
		if err != nil {
			return "error: " + err.Error()
		}
		var out strings.Builder
		for _, field := range fields {
			fmt.Fprintln(&out, field.Name, field.Value)
		}
		return out.String()
	})
}

func TestUnreadable(t *testing.T) {
	sealed := func(value any) string {
		metadata, err := taskFormat.encode(value)
		if err != nil {
			t.Fatal(err)
		}
		return metadata
	}
	type fields = map[int]any
	for _, test := range []struct {
		name, metadata string
		want           error
	}{
		{"earlier version", "leat2:10:1:", ErrOlder},
		{"later version", "leat10:anything", ErrNewer},
		{"unknown field", sealed(fields{99: 1}), ErrNewer},
		{"unknown nested field", sealed(fields{2: fields{1: 7, 99: 1}}), ErrNewer},
		{"wrong type", sealed(fields{2: "text"}), ErrDamaged},
		{"split of no partitions", sealed(Checkpoint{Input: Input{Split: Split{End: 5}}}), ErrDamaged},
		{"unsorted without a clock", sealed(Checkpoint{Input: Input{Unsorted: &Unsorted{}}}), ErrDamaged},
	} {
		if _, err := Decode(test.metadata); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, err, test.want)
		}
	}
}

func TestDeclaredFieldsAreReadButNotWritten(t *testing.T) {
	type fields = map[int]any
	topic := Promises{}.With("by-city", plan.Watermark{Time: noon})
	clock := topic.With("@clock", plan.Watermark{Due: noon + 1})
	for _, test := range []struct {
		name string
		task fields
		want Promises
	}{
		{"clock", fields{6: topic, 11: noon + 1}, clock},
		{"held", fields{12: -5}, Promises{}.With("@held", plan.Watermark{Due: -5})},
		{"both", fields{6: topic, 11: noon + 1, 12: noon + 2}, clock.With("@held", plan.Watermark{Due: noon + 2})},
		{"field and entry", fields{6: clock, 11: noon + 1}, clock},
		{"zero", fields{6: topic, 11: 0, 12: 0}, topic},
	} {
		t.Run(test.name, func(t *testing.T) {
			later, err := taskFormat.encode(fields{2: test.task})
			if err != nil {
				t.Fatal(err)
			}
			got, err := Decode(later)
			if want := (Checkpoint{Task: Task{Promises: test.want}}); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("got %+v, %v, want %+v", got, err, want)
			}

			var previousRelease struct { // decoding fails if any other field is set
				Task struct {
					Promises Promises `cbor:"6,keyasint"`
				} `cbor:"2,keyasint"`
			}
			err = taskFormat.decode(encode(t, got), &previousRelease)
			if written := previousRelease.Task.Promises; err != nil || !reflect.DeepEqual(written, test.want) {
				t.Errorf("wrote %+v, %v, want the entries %+v", written, err, test.want)
			}
		})
	}
}

func TestDamageIsDetected(t *testing.T) {
	want := filled[Checkpoint](counter())
	metadata := encode(t, want)
	for i := strings.Index(metadata, ":") + 1; i < len(metadata); i++ {
		if _, err := Decode(metadata[:i]); !errors.Is(err, ErrDamaged) {
			t.Fatalf("truncated to %d bytes: got %v", i, err)
		}
		for bit := range 8 {
			flipped := []byte(metadata)
			flipped[i] ^= 1 << bit
			got, err := Decode(string(flipped))
			if !errors.Is(err, ErrDamaged) && !reflect.DeepEqual(got, want) { // the last character has spare bits
				t.Fatalf("bit %d of byte %d: got %+v, %v", bit, i, got, err)
			}
		}
	}
}

func TestForeignMetadataIsNoError(t *testing.T) {
	for _, metadata := range []string{"", "leat", "leather: brown", "moved by hand", encode(t, Sink{Limit: 1})} {
		got, err := Decode(metadata)
		if IsCheckpoint(metadata) || err != nil || !reflect.DeepEqual(got, Initial()) {
			t.Errorf("%q: got %+v, %v", metadata, got, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	metadata := encode(f, filled[Checkpoint](counter()))
	payload, err := taskFormat.unseal(metadata)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(metadata)
	f.Add(string(payload))
	f.Fuzz(func(t *testing.T, input string) {
		// Random input would never get past the checksum, so also try it as a payload.
		for _, metadata := range []string{input, taskFormat.seal([]byte(input)), sinkFormat.seal([]byte(input))} {
			_, err := Describe(metadata)
			if errors.Is(err, ErrDamaged) || errors.Is(err, ErrOlder) || errors.Is(err, ErrNewer) {
				continue
			}
			decoded, decodeErr := Decode(metadata)
			if err := errors.Join(err, decodeErr); err != nil {
				t.Fatalf("unclassified error: %v", err)
			}
			decoded.Translate(3, Copy{Offset: func(_ int32, n int64) int64 { return n }})
			encoded, err := decoded.Encode()
			if errors.Is(err, ErrTooLarge) {
				continue
			}
			if again, err := Decode(encoded); err != nil || !reflect.DeepEqual(again, decoded) {
				t.Fatalf("got %+v, %v, want %+v", again, err, decoded)
			}
		}
	})
}

func BenchmarkCodec(b *testing.B) {
	for _, e := range typical() {
		metadata := encode(b, e.checkpoint)
		b.Run("encode/"+e.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := e.checkpoint.Encode(); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(len(metadata)), "bytes")
		})
		b.Run("decode/"+e.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := Decode(metadata); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestChangelogEndsSurviveARestoreOfTheCluster(t *testing.T) {
	original := state.LogID{Cluster: "original", Topic: [16]byte{1}}
	ends := ChangelogEnds{}.With("counts", 0, original, 7)
	ofOlderRelease := ChangelogEnds{{Log: changelogSum("counts", 0, original), End: 7}}
	if ends.Of("counts", 0, state.LogID{Cluster: "restored", Topic: original.Topic}) != 7 || ofOlderRelease.Of("counts", 0, original) != 7 {
		t.Error("the end of the same topic is unknown")
	}
	withoutID := ChangelogEnds{}.With("counts", 0, state.LogID{Cluster: "original"}, 7)
	if withoutID.Of("counts", 0, state.LogID{Cluster: "other"}) != 0 {
		t.Error("a topic without an ID has matched on another cluster")
	}
}
