// Package processor runs the processors that users write, with their stores, timers and outputs.
package processor
