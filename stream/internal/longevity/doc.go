// Package longevity has the tests of what takes months in production: an upgrade of Leat, and a load that never ends.
//
// Both run a broker with one app of each kind: a job, an event-sourced service and a metrics rollup. One test opens the data that
// each release has written, see docs/reference/versions.md. The other one checks that nothing grows for ever.
package longevity
