package plan

// NoTime is the event time or watermark of something that has had no record yet. It is before all other times.
const NoTime = -1

// Stamp decides when a record has its turn in an ordered task, and whether it is late. Operators pass it on with the record.
// Package watermark explains the design.
type Stamp struct {
	Turn
	Origin Origin
	// Redriven is set for a dead letter that is processed again, and for its results. They must not be dropped for their age.
	Redriven bool
}

// Origin says by which time a record can be late.
type Origin uint8

// The origins.
const (
	// Read is a record of a source. It is late by the time of its turn, which is its partition time.
	Read Origin = iota
	// Created is a result of a window, a join of streams or a timer. The operators behind these wait for their results.
	Created
	// Exempt is never late, because its turn says nothing about its partition: it is a redriven dead letter, a partial
	// aggregate, or a record that was moved behind another one.
	Exempt
)
