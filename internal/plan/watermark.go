package plan

// Watermark is a promise by an input or operator that all of its future records have a stamp time of at least Time.
type Watermark struct {
	Time int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// Busy is set while results can still appear without new input, because they wait for wall time or for an upstream
	// partition to become idle. A busy input is never idle.
	Busy bool `cbor:"2,keyasint,omitzero"`
	// Expects is set while an upstream input partition has no unread records, but is likely to receive some as old as
	// Time. That happens if the source has a disorder bound, or if the app that writes it is catching up. It is also set
	// while a rebuild's [Bounds] postpone a result. A proof of order (see [InputProgress]) can't override such a
	// watermark. Expects implies Busy.
	Expects bool `cbor:"3,keyasint,omitzero"`
	// Due is the lowest time that will make an upstream operator emit a held result, or 0 if nothing is held. The
	// result's turn is 1 ms before Due. Readers never advance past it, even if all input is idle.
	Due int64 `cbor:"4,keyasint,omitzero" unit:"time"`
}

// Merge returns the watermark of the union of two inputs.
func (w Watermark) Merge(other Watermark) Watermark {
	return Watermark{
		Time:    min(w.Time, other.Time),
		Busy:    w.Busy || other.Busy,
		Expects: w.Expects || other.Expects,
		Due:     EarlierDue(w.Due, other.Due),
	}
}

// EarlierDue returns the earlier of two [Watermark.Due] values, ignoring a 0.
func EarlierDue(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
