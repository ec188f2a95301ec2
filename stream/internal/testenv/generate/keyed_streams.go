package generate

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// correctsStream reports whether a deploy has sent past results to a stream's keyed output.
func (c Case) correctsStream(to int) bool {
	g := graphOf(c.Program)
	if c.Deployed == nil || !g.isKeyed(to) || g.isTableOutput(to) {
		return false
	}
	topic := c.Topic(to)
	if c.Program[to].How.Sink {
		topic = plan.SinkTopic(c.appOf(to), topic)
	}
	return slices.ContainsFunc(c.Deployed.Corrections, func(correction manifest.Correction) bool { return correction.Output == manifest.TopicPlace(topic) })
}

// checkLastResults checks that each key ends with the model's last result for it. If the order is undefined, any of the
// key's results will do.
func checkLastResults(to int, written, emitted []model.Record, from shape) error {
	rows := shape{kind: aTable}
	got := byKeys(written, rows)
	results := byKeys(emitted, from)
	err := compareKeys(got, byKeys(emitted, rows), func(key string) bool {
		row := append(got[key], model.Record{})[0]
		isResult := slices.ContainsFunc(results[key], func(r model.Record) bool { return r.Value == row.Value })
		return key == "" || (isResult && !from.inOrder)
	})
	if err != nil {
		return fmt.Errorf("corrected step %d, %w", to, err)
	}
	return nil
}
