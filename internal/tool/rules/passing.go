package rules

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology/rollup"
)

// This file remembers across restarts which series have passed through.
//
// Suppose that a new rule adds up a gauge under its own name. The server shows the series of the pods for five more minutes, next to
// their sum, unless they get stale markers. After a reload, the former receiver knows which series these are. After a restart there is
// none, so each process notes its settings in the plan topic of the app.

// passSettings say which series pass through.
type passSettings struct {
	// Matches has the selectors of the rules by their names. The other fields are those of metrics.PassThrough.
	Matches    map[string]string
	Unselected bool
	Rules      []string
}

// longestDeploy is the time for which other processes can still have settings that were replaced.
const longestDeploy = 30 * time.Minute

func (f *File) passingKey() string { return f.name + "/passing" }

// encodePassing returns the settings of the file, or nil if nothing passes.
func (f *File) encodePassing() []byte {
	if !f.passes() {
		return nil
	}
	p := passSettings{map[string]string{}, f.receiver.Pass.Unselected, f.receiver.Pass.Rules}
	for _, r := range f.rollup.Rules {
		p.Matches[r.Name] = r.Match
	}
	encoded, _ := json.Marshal(p) // it has only texts
	return encoded
}

// recentPassing returns the settings that a process may have had lately, the newest last. There is always one, which can be nil.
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

// notePassing records the settings of the file, unless they are the last ones.
func (f *File) notePassing(ctx context.Context, c *client.Client) error {
	recent, err := f.recentPassing(ctx, c)
	if err != nil || bytes.Equal(recent[len(recent)-1], f.encodePassing()) {
		return err
	}
	return plantopic.Write(ctx, c, f.name, f.passingKey(), f.encodePassing(), time.Now())
}

// predecessor returns a receiver that stands for the recent settings other than those of the file, or nil if there are none.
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
