package watermark

import "time"

// LongestLag is how far, in event time, an idle partition may fall behind before windows that emit updates close without it.
const LongestLag = 7 * 24 * time.Hour

// Awaited returns the earliest stamp time for which an operator without final results must keep its state. That is the firm
// watermark, unless it is more than [LongestLag] behind the watermark.
//
// confirmed is the greatest partition time upstream. The watermark exceeds it if it has followed an idle partition's
// unconfirmed last record. That record's clock may be wrong by years, so the lag doesn't count from there.
func Awaited(watermark, firm, confirmed int64) int64 {
	return max(firm, min(watermark, confirmed)-LongestLag.Milliseconds())
}
