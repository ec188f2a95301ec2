package client

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAdaptiveTimeout(t *testing.T) {
	const dead = 1e6
	// needs is how long each attempt takes, and gets is how long it is allowed to run. An attempt that gets less than it
	// needs times out.
	for name, c := range map[string]struct{ needs, gets []time.Duration }{
		"slow cluster":    {[]time.Duration{15, 15, 15, 15}, []time.Duration{5, 10, 15, 15}},
		"uneven cluster":  {[]time.Duration{8, 8, 8, 0, 0, 12}, []time.Duration{5, 8, 8, 0, 0, 12}},
		"dead connection": {[]time.Duration{dead, dead, dead, dead, dead, dead}, []time.Duration{5, 10, 20, 40, 80, 120}},
		"second outage":   {[]time.Duration{dead, 9, 0, dead}, []time.Duration{5, 9, 0, 5}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var timeout AdaptiveTimeout
			var got []time.Duration
			for _, seconds := range c.needs {
				began := time.Now()
				_ = timeout.Try(t.Context(), 5*time.Second, func(ctx context.Context) error {
					select {
					case <-time.After(seconds * time.Second):
					case <-ctx.Done():
					}
					return ctx.Err()
				})
				got = append(got, time.Since(began)/time.Second)
			}
			if !slices.Equal(got, c.gets) {
				t.Errorf("%s: the attempts took %d seconds, want %d", name, got, c.gets)
			}
		})
	}
}
