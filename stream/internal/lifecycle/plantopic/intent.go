package plantopic

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// Intent records whether an app is meant to be running. Its group looks the same after a crash as after a clean stop,
// so the processes store their intent in the plan topic. A stopping process writes [Stopped] before it leaves the
// group. After each rebalance, one of the remaining processes writes [Running]. If an app has no processes but is
// still Running, it has crashed.
type Intent string

// The intents.
const (
	// NoIntent means that no process has completed a start yet.
	NoIntent Intent = ""
	Running  Intent = "running"
	Stopped  Intent = "stopped"
)

func intentKey(app string) string { return app + "/intent" }

// WriteIntent replaces the intent of an app. The plan topic must exist.
func WriteIntent(ctx context.Context, c *client.Client, app string, intent Intent, now time.Time) error {
	return Write(ctx, c, app, intentKey(app), []byte(intent), now)
}

func endedKey(app string) string { return intentKey(app) + "/ended" }

// WriteEnded replaces the intent of an app with [Stopped], and adds that the app has stopped because its input had ended. The two
// records have the same timestamp, so a later intent cancels both, whichever release writes it.
func WriteEnded(ctx context.Context, c *client.Client, app string, now time.Time) error {
	return writeAll(ctx, c, app, []entry{{endedKey(app), []byte("true")}, {intentKey(app), []byte(Stopped)}}, now)
}

func crashesKey(app string) string { return intentKey(app) + "/crashes" }

// WriteCrashes records how many crashes in a row have preceded the process that is starting now.
func WriteCrashes(ctx context.Context, c *client.Client, app string, inRow int, now time.Time) error {
	return Write(ctx, c, app, crashesKey(app), []byte(strconv.Itoa(inRow)), now)
}

// Life is what the plan topic says about an app's starts and stops.
type Life struct {
	Intent     Intent
	IntentTime time.Time
	// Ended is set if the intent comes from [WriteEnded].
	Ended bool
	// Crashes and CrashesTime come from the last call of [WriteCrashes].
	Crashes     int
	CrashesTime time.Time
	// Gaps comes from the last call of [RecordGaps] that found any.
	Gaps []Gap
	// WrittenTime is the latest timestamp in the plan topic.
	WrittenTime time.Time
}

// ReadLife returns an app's Life, which is the zero value if the app has no plan topic.
func ReadLife(ctx context.Context, c *client.Client, app string) (life Life, err error) {
	var endedAt time.Time
	_, err = readIfPresent(ctx, c, app, func(r *plan.Record) error {
		if written := time.UnixMilli(r.Timestamp); written.After(life.WrittenTime) {
			life.WrittenTime = written
		}
		switch string(r.Key) {
		case gapsKey(app):
			life.Gaps = decodeGaps(r.Value)
		case endedKey(app):
			endedAt = time.UnixMilli(r.Timestamp)
		case intentKey(app):
			life.Intent = Intent(r.Value)
			life.IntentTime = time.UnixMilli(r.Timestamp)
		case crashesKey(app):
			crashes, err := strconv.Atoi(string(r.Value))
			if err != nil && r.Value != nil { // a tombstone stands for 0
				return fmt.Errorf("read the crash count in topic %s: %w", plan.ManifestTopicName(app), err)
			}
			life.Crashes = crashes
			life.CrashesTime = time.UnixMilli(r.Timestamp)
		}
		return nil
	})
	life.Ended = life.Intent == Stopped && endedAt.Equal(life.IntentTime)
	return life, err
}

// AnnounceStop records that a member of the app's group is stopping, and returns the members that have announced their
// stop before it. Announcements matter only for seconds, so they share one key and compaction removes them.
func AnnounceStop(ctx context.Context, c *client.Client, app, member string, now time.Time) (earlier []string, err error) {
	key := intentKey(app) + "/stopping"
	if err := Write(ctx, c, app, key, []byte(member), now); err != nil {
		return nil, err
	}
	announced, _, err := Values(ctx, c, app, key, 0)
	for _, id := range announced {
		if string(id) == member {
			break
		}
		earlier = append(earlier, string(id))
	}
	return earlier, err
}
