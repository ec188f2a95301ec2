// Package processor runs user-defined processors, along with their stores, timers and outputs.
package processor
