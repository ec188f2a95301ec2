package plan

// NoTime is the event time or watermark before the first record. It sorts before all other times.
const NoTime = -1

// Stamp decides when an ordered task processes a record, and whether the record is late. The stamp is assigned at the
// source and travels with the record. Package watermark explains the design.
type Stamp struct {
	Turn
	Origin Origin
	// Redriven is set for a reprocessed dead letter and its results, which must not be dropped as late.
	Redriven bool
	// RebuiltIn is 0 unless a rebuild may have processed the record before the app, because the record was [InFlight].
	// A store that was rebuilt in this generation or a later one already includes the record, and must skip it.
	RebuiltIn int64
	// Letter is nil except for a reprocessed dead letter and its results. [Recomputed] tells which operators must skip them.
	Letter *Letter
}

// FirstGeneration is the earliest generation in which a store can have been rebuilt.
const FirstGeneration = 1

// Origin says where a record came from, which decides whether it can be late.
type Origin uint8

// The origins.
const (
	// Read marks a source record. Its lateness is judged against its turn's time, which is the partition time.
	Read Origin = iota
	// Created marks the result of a window, a stream join or a timer. Downstream operators wait for such results.
	Created
	// Exempt marks a record that is never late, because its turn says nothing about its partition. Examples are
	// redriven dead letters, partial aggregates, and records that were reordered to follow another record.
	Exempt
)
