package balance

import (
	"cmp"
	"slices"
)

// Rule 5 is met by trading a large replica for a small one, which leaves the brokers' counts as even as they were.
// Sizes change all the time, so two brokers trade only if the gap between them exceeds both of these tolerances.
const (
	toleratedBytes   = 1 << 20
	toleratedPercent = 10 // of the fuller broker's bytes
)

// levelBytes evens out disk usage by swapping large replicas on the fullest brokers for small replicas on emptier
// brokers. It reports whether it swapped any.
func (l *layout) levelBytes() bool {
	traded := false
	for donors := slices.Clone(l.up); len(donors) > 1; {
		slices.SortStableFunc(donors, func(a, b *broker) int { return cmp.Compare(l.total.of(a).bytes, l.total.of(b).bytes) })
		fullest := donors[len(donors)-1]
		others := donors[:len(donors)-1]
		var trade []step
		for n := 0; n < len(others) && trade == nil; n++ {
			trade = l.bestTrade(fullest, others[n])
		}
		if trade == nil {
			donors = others
		}
		for _, s := range trade {
			l.move(s)
			traded = true
		}
	}
	return traded
}

// bestTrade returns the steps that narrow the gap between two brokers the most, or nil if no trade is worthwhile.
// A trade is worthwhile if it narrows the gap by more than half of the bytes that it copies.
func (l *layout) bestTrade(fuller, emptier *broker) []step {
	stored := l.total.of(fuller).bytes
	gap := stored - l.total.of(emptier).bytes
	if gap <= max(toleratedBytes, stored/100*toleratedPercent) {
		return nil
	}
	replicas := replicaRole{mayCopy: true}
	offers := l.smallestReplicas(emptier, fuller)
	var best []step
	var bestGain int64
	for _, large := range l.total.of(fuller).partitions {
		give := step{large, fuller, emptier}
		if !replicas.allows(give) {
			continue
		}
		small := offers.byTopic[large.Topic]
		if keepsTopicEven(replicas, give) {
			small = smaller(small, offers.spare)
		}
		if small == nil {
			continue
		}
		gain := gap - abs(gap-2*(large.Bytes-small.Bytes))
		if gain > max(bestGain, (large.Bytes+small.Bytes)/2) {
			best = []step{give, {small, emptier, fuller}}
			bestGain = gain
		}
	}
	return best
}

// offers are the smallest replicas that one broker can give to another.
type offers struct {
	byTopic map[string]*partition // can be traded for a replica of the same topic
	spare   *partition            // can be traded for a replica of any topic; may be nil
}

func (l *layout) smallestReplicas(from, to *broker) offers {
	replicas := replicaRole{mayCopy: true}
	o := offers{byTopic: map[string]*partition{}}
	for _, p := range l.total.of(from).partitions {
		s := step{p, from, to}
		if !replicas.allows(s) {
			continue
		}
		o.byTopic[p.Topic] = smaller(o.byTopic[p.Topic], p)
		if keepsTopicEven(replicas, s) {
			o.spare = smaller(o.spare, p)
		}
	}
	return o
}

// smaller returns the smaller of two partitions, either of which may be nil.
func smaller(a, b *partition) *partition {
	if a != nil && b != nil && b.Bytes < a.Bytes {
		return b
	}
	return cmp.Or(a, b)
}
