// Package longevity tests what takes months to happen in production: Leat upgrades and sustained load.
//
// Both tests run a broker with a stream job, an event-sourced service and a metrics rollup. The upgrade test opens
// the data written by each release (see docs/reference/versions.md). The load test checks that nothing grows without
// bound.
package longevity
