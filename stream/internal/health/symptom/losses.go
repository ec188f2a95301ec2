package symptom

import "time"

const (
	// fewestLost is the minimum number of lost records to report. Anything less could be just a few bad records.
	fewestLost = 20
	// The problem begins when an operator keeps at most 1 record in 10 (keptAtMost). It ends when the operator keeps more
	// than 1 in 2 (recovered). The gap prevents flapping.
	keptAtMost, recovered = 10, 2
)

// Losses watches whether an operator loses nearly all of its records, for example after errors or because they have no key.
//
// A few lost records are a warning. But if a producer changes its format and the app skips every record, the app is as useless as one that
// is stuck. The zero value is ready to use.
type Losses struct {
	// got and lost count the records of the present period, which began at since.
	got, lost uint64
	since     time.Time
	// carried is the amount by which the previous period's losses exceeded its input. A record is counted as lost
	// slightly before it is counted as input, so the two counts can fall into different periods.
	carried uint64
	// periods counts the consecutive periods in which nearly all records were lost. inRow counts the records lost in
	// those periods, and lastAt is the time of the latest loss.
	periods int
	inRow   uint64
	lastAt  time.Time
}

// Observe adds the numbers of records received and lost since the last call. If the operator has been losing nearly
// all records for at least patience, it returns the number lost. Otherwise it returns 0. A single batch of bad
// records is never enough, however large it is.
func (l *Losses) Observe(now time.Time, patience time.Duration, got, lost uint64) uint64 {
	if l.got == 0 && l.lost == 0 {
		l.since = now
	}
	l.got += got
	l.lost += lost
	if lost > 0 {
		l.lastAt = now
	}
	if now.Sub(l.since) >= patience/shortPeriod {
		all := l.carried + l.lost
		oneIn := uint64(keptAtMost)
		if l.periods >= shortPeriod {
			oneIn = recovered
		}
		l.periods++
		l.inRow += l.lost
		if l.got == 0 || all < l.got-l.got/oneIn {
			l.periods = 0
			l.inRow = 0
		}
		excess := max(all, l.got) - l.got
		l.carried = min(excess, l.got)
		l.got = 0
		l.lost = 0
	}
	if l.periods < shortPeriod || l.inRow < fewestLost || now.Sub(l.lastAt) > 10*patience {
		return 0
	}
	return l.inRow
}
