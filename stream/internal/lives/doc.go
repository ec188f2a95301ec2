// Package lives contains only tests. They generate random app lifecycles, called lives, and compare the app's results
// with the reference model's.
//
// An app can be restarted, redeployed, rescaled and reset in any order while records are in flight, and each step can
// be killed halfway. Handwritten tests cover only one step at a time. Here, steps_test.go describes each step once,
// and a seed selects a sequence of steps and a generated program. Every step must either be refused before it changes
// anything, or keep the results equal to the model's.
//
// docs/contributing/generator.md shows how to run the tests and how to add a step.
package lives
