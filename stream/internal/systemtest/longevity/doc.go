// Package longevity tests what takes months to happen in production: long sequences of operations, Leat upgrades and
// sustained load.
//
// # Lives
//
// The files lives_*.go generate random app lifecycles, called lives, and compare the app's results with the reference
// model's.
//
// An app can be restarted, redeployed, rescaled and reset in any order while records are in flight, and each step can
// be killed halfway. Handwritten tests cover only one step at a time. Here, lives_steps_test.go describes each step once,
// and a seed selects a sequence of steps and a generated program. Every step must either be refused before it changes
// anything, or keep the results equal to the model's.
//
// Every life runs on a secured cluster, with only the permissions that `leat topology acls` has printed.
//
// docs/contributing/generator.md shows how to run the tests and how to add a step.
//
// # Upgrades and load
//
// Both tests run a broker with a stream job, an event-sourced service and a metrics rollup. The upgrade test opens
// the data written by the previous release (see docs/reference/versions.md). The load test checks that nothing grows without
// bound.
//
// The recorded data contains type names such as "longevity.Order", so don't rename this package or those types.
package longevity
