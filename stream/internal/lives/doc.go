// Package lives has only tests. They generate the life of an app, and compare its results with those of the reference model.
//
// An app is restarted, deployed again, rescaled and reset in any order, while records wait in it, and each of these steps can be killed.
// Tests that people write cover one step at a time. So here each step is described once, in the list in steps_test.go, and a seed combines some of
// them with a generated program. A step is either refused before it changes anything, or the results stay those of the model.
//
// docs/contributing/generator.md shows how to run lives, and how to add a step.
package lives
