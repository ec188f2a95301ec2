package record

import (
	"fmt"
	"math"
	"testing"
)

func TestFromGivesAnOrdinaryBatch(t *testing.T) {
	for _, codec := range []Codec{CodecNone, CodecZstd} {
		builder := NewBuilder(codec)
		builder.SetProducer(7, 0, math.MaxInt32)
		for i := range 4 {
			builder.Append(int64(100+i), nil, fmt.Append(nil, "value ", i), nil)
		}
		whole := Batch(builder.Build(nil))
		whole.SetBaseOffset(10)

		rest, err := whole.From(12)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if err := rest.Iterate(func(r *Record) error {
			got += fmt.Sprintf("%d at %d: %s. ", r.Offset, r.Timestamp, r.Value)
			return nil
		}); err != nil || got != "12 at 102: value 2. 13 at 103: value 3. " {
			t.Errorf("%v: the records are %q (%v)", codec, got, err)
		}
		if err := rest.ValidateProduced(); err != nil || rest.NextOffset() != 14 || rest.LastSequence() != whole.LastSequence() {
			t.Errorf("%v: the batch ends at %d with sequence %d (%v)", codec, rest.NextOffset(), rest.LastSequence(), err)
		}
	}
}
