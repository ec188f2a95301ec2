package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestUploadIsSpreadOverTheInterval(t *testing.T) {
	for name, test := range map[string]struct {
		bytes    int64
		interval time.Duration
		isUrgent bool
		want     time.Duration
	}{
		"a busy broker":    {100 << 20, 10 * time.Second, false, 4500 * time.Millisecond},
		"a quiet broker":   {1 << 20, 10 * time.Second, false, 250 * time.Millisecond},
		"a short interval": {100 << 20, time.Second, false, 450 * time.Millisecond},
		"a long interval":  {100 << 20, time.Hour, false, 4500 * time.Millisecond},
		"an urgent upload": {100 << 20, 10 * time.Second, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			const readBytes = 32 << 10
			began := time.Now()
			p := newPace(testConfig(t).store(t.Context()), test.bytes, test.interval, func() bool { return test.isUrgent })
			for range test.bytes / readBytes {
				p.await(readBytes)
			}
			if took := time.Since(began); (took - test.want).Abs() > shortestNap {
				t.Errorf("%s: the upload took %v, want %v", name, took, test.want)
			}
		})
	}
}
