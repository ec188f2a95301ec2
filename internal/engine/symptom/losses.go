package symptom

import "time"

const (
	// fewestLost is the number of records that an operator must lose before that can be more than a few bad ones.
	fewestLost = 20
	// The operator loses nearly all records if it keeps at most one in keptAtMost. From then on, it has to keep more than one in recovered, so that
	// a share near the limit does not make the problem flap.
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
	// carried is how far the previous period's losses exceeded its input. A loss is counted at once, but its input a moment
	// later, so the two can fall into different periods.
	carried uint64
	// periods is the number of consecutive periods in which nearly all were lost. inRow counts those records, the last of which came at lastAt.
	periods int
	inRow   uint64
	lastAt  time.Time
}

// Observe takes the numbers of records that the operator has got and lost since the last call. It returns the number of lost records if
// nearly all have been lost for a patience, and otherwise 0. One batch of bad records is not enough, however large it is.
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
