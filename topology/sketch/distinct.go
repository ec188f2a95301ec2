package sketch

import "github.com/axiomhq/hyperloglog"

// Distinct estimates the number of distinct values, with a standard error of 0.8%. It is a HyperLogLog with 16 KiB of
// registers. For up to a few thousand values, it is smaller and almost exact.
type Distinct struct{ sketch *hyperloglog.Sketch }

// Add adds a value.
func (d *Distinct) Add(value string) {
	if d.sketch == nil {
		d.sketch = hyperloglog.New14()
	}
	d.sketch.Insert([]byte(value))
}

// Count estimates how many distinct values were added.
func (d Distinct) Count() int64 {
	if d.sketch == nil {
		return 0
	}
	return int64(d.sketch.Estimate())
}

// Merged returns a new sketch for the union of d and other.
func (d Distinct) Merged(other Distinct) Distinct {
	merged := hyperloglog.New14()
	for _, part := range []Distinct{d, other} {
		_ = merged.Merge(part.sketch) // fails only for another precision, which UnmarshalText rejects
	}
	return Distinct{merged}
}

// MarshalText encodes the sketch as base64, using the binary format of github.com/axiomhq/hyperloglog.
func (d Distinct) MarshalText() ([]byte, error) {
	if d.sketch == nil {
		return nil, nil
	}
	encoded, err := d.sketch.MarshalBinary()
	return toText(encoded), err
}

// UnmarshalText decodes the output of MarshalText, replacing the sketch's contents.
func (d *Distinct) UnmarshalText(text []byte) error {
	d.sketch = nil
	return fromText("Distinct", text, func(encoded []byte) error {
		decoded := new(hyperloglog.Sketch)
		if err := decoded.UnmarshalBinary(encoded); err != nil {
			return err
		}
		if err := decoded.Merge(hyperloglog.New14()); err != nil { // merging fails if the decoded sketch has a different precision
			return err
		}
		d.sketch = decoded
		return nil
	})
}
