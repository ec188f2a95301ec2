// Package symptom finds out that an app is broken without knowing why.
//
// An app can fail in more ways than anybody can list. A service is down, another producer has left a transaction open, a function
// never returns. A check for each cause would always miss the next one, and the app would then be shown as healthy. But there
// are only a few ways in which a failure shows, so this package watches those, and names the cause afterwards if it can:
//
//   - Work waits and does not advance, or falls further and further behind. See [Stalls].
//   - An operator loses nearly all of its records. See [Losses].
//   - Event times cannot be true. See [Times].
//
// Whether an operator passes enough records depends on the app, so users declare that themselves. See package expect.
//
// None of the symptoms may fire for an app that is only unusual: one that is idle, filters out nearly everything, replays a year of history,
// or gets all its input at night. The package has no clock, so the simulator runs the same code as an app.
package symptom

import "time"

// DefaultPatience is how long work may wait without any progress. All other times of this package are multiples of the patience, so
// tests can shorten them together.
const DefaultPatience = 30 * time.Second
