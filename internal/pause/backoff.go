package pause

import (
	"errors"
	"time"
)

// LongestRequest caps the pause that an error can request, so that a wrong date can't stop the retries forever.
const LongestRequest = time.Hour

// Backoff describes pauses between attempts that start at First, and double up to Longest.
type Backoff struct{ First, Longest time.Duration }

// Next returns the pause that follows the previous one, which is 0 before the first pause.
func (b Backoff) Next(previous time.Duration) time.Duration {
	return min(max(2*previous, b.First), b.Longest)
}

// After returns the pause after a number of consecutive failures, counted from 1.
func (b Backoff) After(failures int) time.Duration {
	d := b.Next(0)
	for range min(failures-1, 63) {
		d = b.Next(d)
	}
	return d
}

// Retry returns the pause after a number of consecutive failures, the last of which was err. jitter is between 0 and 1,
// and shortens the pause by up to a quarter. The result is never shorter than what err has [Requested].
func (b Backoff) Retry(failures int, err error, jitter float64) time.Duration {
	d := b.After(failures)
	return max(d-time.Duration(jitter*float64(d)/4), Requested(err))
}

// Requested returns the pause that err, or an error that it wraps, requests with a RetryAfter method. The result is
// between 0 and [LongestRequest].
func Requested(err error) time.Duration {
	var request interface{ RetryAfter() time.Duration }
	if !errors.As(err, &request) {
		return 0
	}
	return min(max(request.RetryAfter(), 0), LongestRequest)
}

// Spread lengthens a pause that was calculated without jitter, so that work that failed together isn't retried together.
// jitter is between 0 and 1, and adds up to a quarter. The result is at most [LongestRequest].
func Spread(d time.Duration, jitter float64) time.Duration {
	return min(d+time.Duration(jitter*float64(d)/4), LongestRequest)
}
