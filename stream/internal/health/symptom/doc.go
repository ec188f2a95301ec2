// Package symptom detects that an app is broken, even if the cause is unknown.
//
// An app can fail in more ways than anyone can list: a service is down, another producer has left a transaction open,
// a function never returns. Checking for each cause would always miss one, and a broken app would be shown as
// healthy. But failures have only a few symptoms, so this package watches for those, and then names the cause if it
// can:
//
//   - Waiting work makes no progress, or falls further and further behind. See [Stalls].
//   - An operator loses nearly all of its records. See [Losses].
//   - Event times are implausible. See [Times].
//
// How many records an operator should emit depends on the app, so users declare that themselves. See package expect.
//
// No symptom may fire for an app that is merely unusual, such as one that is idle, filters out nearly everything,
// replays a year of history, or receives all its input at night. The package never reads the clock, so the simulator
// can run the same code as an app.
package symptom

import "time"

// DefaultPatience is how long work may wait without any progress. The package's other durations are derived from the
// patience, so tests can shorten them all together.
const DefaultPatience = 30 * time.Second
