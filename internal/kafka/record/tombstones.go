package record

import (
	"math"
	"time"
)

// TombstoneRetention is a compacted topic's delete.retention.ms: the number of milliseconds for which compaction keeps a
// tombstone. The zero value also stands for an unknown setting, so every tombstone may then have expired.
type TombstoneRetention int64

// TombstonesForever is the retention of a log that never loses a tombstone.
const TombstonesForever TombstoneRetention = math.MaxInt64

// MayHaveExpired reports whether compaction may have removed a tombstone that was written some time ago. A reader that
// has been behind for that long could keep a deleted row forever.
func (r TombstoneRetention) MayHaveExpired(age time.Duration) bool {
	return age.Milliseconds() >= int64(r)
}

// String returns the retention as a duration, such as "24h0m0s".
func (r TombstoneRetention) String() string {
	const longest = math.MaxInt64 / int64(time.Millisecond)
	return (time.Duration(min(int64(r), longest)) * time.Millisecond).String()
}
