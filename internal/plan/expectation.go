package plan

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// Measure is what an [Expectation] is about. Its values are the names of the functions in the DSL.
type Measure string

// The measures. RecordsEvery limits the time between records, and the others limit a percentage of the records.
const (
	RecordsEvery   Measure = "RecordsEvery"
	PassedAtLeast  Measure = "PassedAtLeast"
	MatchedAtLeast Measure = "MatchedAtLeast"
	LateAtMost     Measure = "LateAtMost"
)

// Expectation is something that the user has declared about an operator's records. Package expect explains how it is
// checked. No result and no deploy depends on it.
type Expectation struct {
	Operator string
	// Message is the type of command, call or timeout to count if the operator is an entity, and otherwise "".
	Message string
	Measure Measure
	// Share is the declared limit, from 0 to 1.
	Share float64
	// Period is the longest allowed silence for RecordsEvery, and otherwise the time over which the share is measured.
	Period time.Duration
	// AtInput makes RecordsEvery count the operator's input instead of its results.
	AtInput bool
}

// MostShares limits the number of share-based expectations that a task measures, because each adds up to about 180 bytes
// to its checkpoint.
const MostShares = 16

// String returns the expectation roughly as the user wrote it.
func (e Expectation) String() string {
	text := fmt.Sprintf("%s(%v)", e.Measure, e.Period)
	if e.IsShare() {
		text = fmt.Sprintf("%s(%s).Over(%v)", e.Measure, strconv.FormatFloat(e.Share, 'f', -1, 64), e.Period)
	}
	if e.Message != "" {
		text += " for " + e.Message
	}
	return text
}

// IsShare reports whether the expectation limits a share of the records.
func (e Expectation) IsShare() bool { return e.Measure != RecordsEvery }

// GoodShare returns the least share of the records that must be good. See [Count].
func (e Expectation) GoodShare() float64 {
	if e.Measure == LateAtMost {
		return 1 - e.Share
	}
	return e.Share
}

// FewestRecords is the minimum number of records needed to judge a share.
const FewestRecords = 20

// WantedRecords returns the sample size needed to judge a share, even if the sample spans more than the period. A
// small share needs a large sample: if 1% of records should pass, seeing none among 20 means nothing.
func (e Expectation) WantedRecords() float64 { return max(FewestRecords, math.Ceil(5/e.GoodShare())) }

// Count is the number of records that an [Expectation] applies to. The good ones have passed, have matched, or were on time.
type Count struct{ Good, All int64 }

// Plus returns the sum of two counts.
func (c Count) Plus(other Count) Count {
	return Count{Good: c.Good + other.Good, All: c.All + other.All}
}

// Minus returns the records that were counted since an earlier count.
func (c Count) Minus(earlier Count) Count {
	return Count{Good: c.Good - earlier.Good, All: c.All - earlier.All}
}

// CountOfDrop returns the correction to [Processor.Count] for a record that the expectation's operator has dropped.
func (e Expectation) CountOfDrop(reason DropReason) Count {
	switch {
	case e.Measure == MatchedAtLeast && (reason == DropUnmatched || reason == DropNullKey):
		return Count{All: 1}
	case e.Measure == LateAtMost && (reason == DropLate || reason == DropClosed):
		return Count{Good: -1}
	}
	return Count{}
}
