package legacy

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func varints(numbers ...int64) string {
	var b []byte
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

var notes = map[string]checkpoint.Checkpoint{
	"leat1:500": {Task: checkpoint.Task{Commits: 1, StreamTime: 500, LatestTurn: plan.Turn{Time: 500}}},
	"leat2:500:7:AQAAAAAAAAAAAAAAAAAAAA:calling=9": {
		TopicID: [16]byte{1}, Work: checkpoint.Work{CallingSince: 9},
		Task: checkpoint.Task{Commits: 7, StreamTime: 500, LatestTurn: plan.Turn{Time: 500}},
	},
	"leat2:500:7::lag=20:tie=1,2,3.YQ:fed-state:marks=4,-1:holding=000000ff:split=2,4,70,100,5,-1,-1:shift=8:input=" + varints(480, -1, 6) + ":from=ab@10,-1,20,ffffffffffffffff,cut": {
		Task:  checkpoint.Task{Commits: 7, StreamTime: 500, LatestTurn: plan.Turn{Time: 480, Rank: 1, Partition: 2, Offset: 3, Path: "a"}, Marks: []int64{4, -1}},
		Work:  checkpoint.Work{Holding: checkpoint.NameSet{255}},
		Reset: checkpoint.Reset{FedState: true},
		Input: checkpoint.Input{
			Clock: &checkpoint.Clock{Time: watermark.PartitionTime{Time: 480, Jump: -1}, LoadedUntil: 6},
			Split: checkpoint.Split{From: 2, To: 4, Next: 70, End: 100, Time: 5, Jump: -1, Earlier: -1}, Shift: 8,
		},
		Provenance: checkpoint.Provenance{Cluster: 0xab, At: 16, Cut: true, Last: checkpoint.Witness{Offset: -1, Timestamp: 32, Fingerprint: 1<<64 - 1}},
	},
	// The sorters of 656e61fb and of 5b39a483 both have six numbers.
	"leat2:0:1::read=11:promises=AAAAAQ" + varints(4*30+1, 5) + ":applied=" + varints(4*20+2) + ":due=40:graces=z:input=" + varints(11, 30, 1, 2, 3, 10): {
		Task: checkpoint.Task{Commits: 1, Graces: 35, Promises: checkpoint.Promises{{Topic: 1, Watermark: plan.Watermark{Time: 30, Busy: true, Due: 35}}}},
		Input: checkpoint.Input{
			Writers: &checkpoint.Writers{Applied: plan.Watermark{Time: 20, Expects: true}, Due: 40},
			Sorter:  &checkpoint.Sorter{ReadUntil: 11, Released: &checkpoint.SortKey{Turn: plan.Turn{Time: 30, Rank: 1, Partition: 2, Offset: 3}, Offset: 10}},
		},
	},
	"leat2:0:1::input=" + varints(25, 11, 30, 2, 3, 10): {
		Task:  checkpoint.Task{Commits: 1},
		Input: checkpoint.Input{Sorter: &checkpoint.Sorter{ReadUntil: 11, Released: &checkpoint.SortKey{Turn: plan.Turn{Time: 30, Partition: 2, Offset: 3}, Offset: 10}}},
	},
}

func TestNotes(t *testing.T) {
	for note, want := range notes {
		if got, err := DecodeCheckpoint(0, note); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v, %v\nwant %+v", note, got, err, want)
		}
	}
	for _, note := range []string{"leat1:", "leat2:1:2", "leat2:x:1:", "leat2:1:1:AQ", "leat2:1:1::new=1", "leat2:1:1::split=0,0,0,0,0,0,0", "leat2:1:1::input=" + varints(1)} {
		if _, err := DecodeCheckpoint(0, note); !errors.Is(err, checkpoint.ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", note, err)
		}
	}
}

func TestPartitionTimeStartsAtTheStreamTime(t *testing.T) {
	for note, hasClock := range map[string]bool{"leat1:500": true, "leat2:500:7:": true, "leat2:-1:7:": false, "leat2:500:7::from=ab@10": false} {
		c, err := DecodeCheckpoint(3, note)
		isAtStreamTime := c.Input.Clock != nil && c.Input.Clock.Time.Time == 500
		if err != nil || isAtStreamTime != hasClock {
			t.Errorf("%s: got %+v, %v", note, c.Input.Clock, err)
		}
	}
}

func TestOldCheckpointsCanBeDescribed(t *testing.T) {
	for old, want := range map[string]string{"leat2:500:7:": "Task.Commits", `{"topic":"id"}`: "Topic"} {
		metadata, err := Reencode(0, old)
		if err != nil {
			t.Fatal(err)
		}
		if fields, err := checkpoint.Describe(metadata); err != nil || fields[0].Name != want {
			t.Errorf("%s: got %v, %v", old, fields, err)
		}
	}
}

func FuzzNote(f *testing.F) {
	for note := range notes {
		f.Add(note)
	}
	f.Fuzz(func(t *testing.T, note string) {
		c, err := DecodeCheckpoint(0, note)
		if err != nil {
			return
		}
		encoded, err := c.Encode()
		if errors.Is(err, checkpoint.ErrTooLarge) {
			return
		}
		if _, decodeErr := checkpoint.Decode(encoded); err != nil || decodeErr != nil {
			t.Errorf("today's format rejects the checkpoint: %v, %v", err, decodeErr)
		}
	})
}

func TestSinkAsJSON(t *testing.T) {
	got, err := DecodeSink(`{"topic":"id","limit":9,"last":{"Offset":1,"Timestamp":2,"Fingerprint":3},"branch":"b","begin":4,"others":5,"former":{"id":"f","offset":6}}`)
	want := checkpoint.Sink{
		Topic: "id", Limit: 9, Last: checkpoint.Witness{Offset: 1, Timestamp: 2, Fingerprint: 3}, Branch: "b", Begin: 4, Others: 5,
		Former: checkpoint.SinkPosition{ID: "f", Offset: 6},
	}
	if err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
}

const withHistory = `{"format":2,"app":"shop","generation":3,"backfilled":2,"renewed":["shop-db-sink"],
	"topics":[{"topic":"in","role":"source","id":"x","ever_compacted":true}],
	"stores":[{"name":"a","layout":"values","former_inputs":["gone"]},{"name":"b","layout":"values"}],
	"retired_stores":[{"name":"c","layout":"values","retired":{"topics":["in"],"sum":1,"held":true}}],
	"retired_outputs":[{"place":"topic out","table":true,"store":"c"}],
	"starts":[{"place":"store a","generation":3,"time":70}],
	"head_start":{"stores":["b"],"offsets":{"in":[100]}}}`

func convertAt(t *testing.T, offset int64) *manifest.Manifest {
	data, err := ConvertManifest([]byte(withHistory), func() (plan.Offsets, error) { return plan.Offsets{"in": {offset}}, nil })
	if err != nil {
		t.Fatal(err)
	}
	m, err := manifest.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestHistoryBecomesTheLedger(t *testing.T) {
	m := convertAt(t, 100)
	want := []manifest.Entry{
		{Place: "store a", Generation: 3, MissedUntil: 70, Inputs: []manifest.Input{{Topic: "gone", TopicID: unknownTopicID, IsFormer: true}}},
		{Place: "store b", MissedUntil: plan.NoTime, Rebuilt: manifest.SomeRecords},
		{Place: "store c", MissedUntil: plan.NoTime, End: manifest.Forgotten, Held: true, Inputs: []manifest.Input{{Topic: "in"}}},
		{Place: "topic out", MissedUntil: plan.NoTime, End: manifest.Forgotten, Table: "c"},
	}
	if !reflect.DeepEqual(m.Entries, want) {
		t.Errorf("got %+v\nwant %+v", m.Entries, want)
	}
	if m.Generation != 3 || !m.Renewed.Contains("shop-db-sink") || !m.WasCompacted("in", "x") || m.RetiredStore("c") == nil {
		t.Errorf("got %+v", m.Ledger)
	}
}

func TestStoreThatIsAheadOfTheAppIsOutdated(t *testing.T) {
	if layout := convertAt(t, 100).Store("b").Layout; layout != "values" {
		t.Errorf("the app has caught up, but the layout is %q", layout)
	}
	if m := convertAt(t, 99); !strings.Contains(m.Store("b").Layout, "hasn't read yet") || m.Store("a").Layout != "values" {
		t.Errorf("got %+v", m.Stores)
	}
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(withHistory))
	f.Fuzz(func(t *testing.T, data []byte) {
		converted, err := ConvertManifest(data, func() (plan.Offsets, error) { return nil, nil })
		if err == nil {
			_, err = manifest.Decode(converted)
		}
		if err != nil && !errors.Is(err, manifest.ErrMalformed) {
			t.Errorf("got %v, want ErrMalformed", err)
		}
	})
}
