package rules

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology/rollup"
)

// This file remembers across restarts which series were being passed through.
//
// Suppose that a new rule sums a per-pod gauge and keeps the gauge's name. Unless the per-pod series are ended with
// stale markers, the server will show them next to their sum for five more minutes. After a reload, the previous
// receiver knows which series need markers. After a restart there is no previous receiver, so each process records
// its pass-through settings in the app's plan topic.

// passSettings determines which series pass through.
type passSettings struct {
	// Matches maps rule names to their selectors. The other fields mirror metrics.PassThrough.
	Matches    map[string]string
	Unselected bool
	Rules      []string
}

// longestDeploy is how long other processes may keep running with the previous settings during a rolling deploy.
const longestDeploy = 30 * time.Minute

func (f *File) passingKey() string { return f.name + "/passing" }

// encodePassing encodes the file's pass-through settings. It returns nil if nothing passes through.
func (f *File) encodePassing() []byte {
	if !f.passes() {
		return nil
	}
	p := passSettings{map[string]string{}, f.receiver.Pass.Unselected, f.receiver.Pass.Rules}
	for _, r := range f.rollup.Rules {
		p.Matches[r.Name] = r.Match
	}
	encoded, _ := json.Marshal(p) // encoding these types can't fail
	return encoded
}

// recentPassing returns the pass-through settings that may have been in use recently, oldest first. The list is never
// empty. A nil entry means that nothing passed through.
func (f *File) recentPassing(ctx context.Context, c *client.Client) ([][]byte, error) {
	recent := [][]byte{nil}
	topic := plan.ManifestTopicName(f.name)
	if found, err := c.Topics(ctx, topic); err != nil || found[topic] == nil {
		return recent, err
	}
	_, err := c.ReadToEnd(ctx, client.Partition{Topic: topic}, 0, func(r *plan.Record) error {
		if string(r.Key) != f.passingKey() {
			return nil
		}
		if time.Since(time.UnixMilli(r.Timestamp)) > longestDeploy {
			recent = nil
		}
		recent = append(recent, bytes.Clone(r.Value))
		return nil
	})
	return recent, err
}

// notePassing writes the file's pass-through settings to the plan topic if they have changed.
func (f *File) notePassing(ctx context.Context, c *client.Client) error {
	recent, err := f.recentPassing(ctx, c)
	if err != nil || bytes.Equal(recent[len(recent)-1], f.encodePassing()) {
		return err
	}
	return plantopic.Write(ctx, c, f.name, f.passingKey(), f.encodePassing(), time.Now())
}

// predecessor reconstructs the previous receiver from recently recorded settings. It returns nil if none of them
// differ from f's.
func (p *port) predecessor(ctx context.Context, c *client.Client, f *File) (last *metrics.Receiver, err error) {
	recent, err := f.recentPassing(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, encoded := range slices.DeleteFunc(recent, func(e []byte) bool { return e == nil || bytes.Equal(e, f.encodePassing()) }) {
		var was passSettings
		if err := json.Unmarshal(encoded, &was); err != nil {
			return last, err
		}
		config := metrics.Config{Pass: metrics.PassThrough{Writer: p.passing, Unselected: was.Unselected, Rules: was.Rules}}
		for name, match := range was.Matches {
			config.Rollup.Rules = append(config.Rollup.Rules, rollup.Rule{Name: name, Match: match})
		}
		next, err := metrics.NewReceiver(p.samples, config)
		if err != nil {
			return last, err
		}
		if last != nil {
			next.TakeOver(last)
		}
		last = next
	}
	return last, nil
}
