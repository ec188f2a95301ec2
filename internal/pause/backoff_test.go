package pause

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"
)

type throttled time.Duration

func (throttled) Error() string               { return "status 429" }
func (t throttled) RetryAfter() time.Duration { return time.Duration(t) }

func TestRetry(t *testing.T) {
	for _, c := range []struct {
		failures int
		err      error
		jitter   float64
		want     time.Duration
	}{
		{0, nil, 0, time.Second},
		{1, errors.New("down"), 0, time.Second},
		{3, nil, 0, 4 * time.Second},
		{3, nil, 1, 3 * time.Second},
		{math.MaxInt, nil, 0, time.Minute},
		{3, throttled(time.Second), 0, 4 * time.Second},
		{3, throttled(math.MinInt64), 0, 4 * time.Second},
		{3, throttled(4 * time.Second), 1, 4 * time.Second},
		{1, fmt.Errorf("%w: %w", errors.New("temporary"), throttled(10*time.Minute)), 1, 10 * time.Minute},
		{1, throttled(math.MaxInt64), 0, time.Hour},
	} {
		if got := (Backoff{time.Second, time.Minute}).Retry(c.failures, c.err, c.jitter); got != c.want {
			t.Errorf("%+v gives %v", c, got)
		}
	}
	if short, long := Spread(4*time.Second, 1), Spread(time.Hour, 1); short != 5*time.Second || long != time.Hour {
		t.Errorf("the spread pauses are %v and %v", short, long)
	}
}
