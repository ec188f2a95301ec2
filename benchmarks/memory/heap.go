package main

import (
	"math"
	"runtime"
	"slices"
	"strings"
	"time"
)

// heap is the live heap size in MiB.
//
// Badger is counted separately. It is only used once a store outgrows its buffer, and its compaction buffers
// fluctuate enough to hide growth elsewhere.
type heap struct{ app, badger float64 }

// watchHeap samples the heap until stop is called, which returns the greatest size of each part.
func watchHeap() (stop func() heap) {
	runtime.MemProfileRate = 64 << 10
	done := make(chan struct{})
	result := make(chan heap)
	go func() {
		var peak heap
		inBadger := map[[32]uintptr]bool{}
		for tick := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-tick:
				now := liveHeap(inBadger)
				peak = heap{max(peak.app, now.app), max(peak.badger, now.badger)}
			case <-done:
				result <- peak
				return
			}
		}
	}()
	return func() heap {
		close(done)
		return <-result
	}
}

// liveHeap returns the heap after the last collection, as the heap profile estimates it. inBadger caches isBadger.
func liveHeap(inBadger map[[32]uintptr]bool) (h heap) {
	var records []runtime.MemProfileRecord
	n, complete := runtime.MemProfile(nil, false)
	for !complete {
		records = make([]runtime.MemProfileRecord, n+64)
		n, complete = runtime.MemProfile(records, false)
	}
	for _, r := range records[:n] {
		bytes := float64(r.InUseBytes())
		sampled := 1 - math.Exp(-bytes/float64(r.InUseObjects())/float64(runtime.MemProfileRate))
		if _, known := inBadger[r.Stack0]; !known {
			inBadger[r.Stack0] = slices.ContainsFunc(r.Stack(), isBadger)
		}
		if inBadger[r.Stack0] {
			h.badger += bytes / sampled / (1 << 20)
		} else {
			h.app += bytes / sampled / (1 << 20)
		}
	}
	return h
}

// isBadger reports whether a return address is in Badger or in one of its libraries.
func isBadger(address uintptr) bool {
	return strings.HasPrefix(runtime.FuncForPC(address-1).Name(), "github.com/dgraph-io/")
}
