package plan

// Watermark is the promise of an input or operator that its next records have a [Stamp.Time] of at least Time.
type Watermark struct {
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Busy is set while results can follow without more input: they wait for the clock, or for an earlier partition to
	// become idle. Such an input is never idle.
	Busy bool `cbor:"2,keyasint,omitzero"`
	// Expects is set while an input partition before it is likely to get records from Time on, although it has none now: its source
	// has declared its disorder, or the app that writes it is catching up. No proof of order replaces such a watermark. It is also Busy.
	Expects bool `cbor:"3,keyasint,omitzero"`
	// Due is the first time that makes an operator before it emit a result that it holds, or 0 if none holds any. That result has
	// its turn 1 ms earlier. Readers never pass it, even if all input is idle.
	Due int64 `cbor:"4,keyasint,omitzero" unit:"time"`
}

// Merge returns the watermark of the records behind both.
func (w Watermark) Merge(other Watermark) Watermark {
	return Watermark{min(w.Time, other.Time), w.Busy || other.Busy, w.Expects || other.Expects, EarlierDue(w.Due, other.Due)}
}

// EarlierDue returns the earlier of two values of [Watermark.Due].
func EarlierDue(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
