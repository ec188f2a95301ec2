package statekey_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan/statekey"
)

// A window store's keys begin with the window's start time, so expired windows form a single range.
func ExampleWindowKey() {
	start := time.Date(2024, 1, 1, 12, 0, 0, 0, time.UTC).UnixMilli()
	key := statekey.WindowKey(nil, start, []byte("home"))
	back, inner, ok := statekey.SplitWindowKey(key)
	fmt.Println(time.UnixMilli(back).UTC().Format(time.TimeOnly), string(inner), ok)
	// Output: 12:00:00 home true
}
