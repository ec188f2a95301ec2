package topology_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestMistakesWithDisorder(t *testing.T) {
	for want, opts := range map[string][]topology.SourceOption{
		"not negative":          {topology.Disorder(-time.Second)},
		"whole milliseconds":    {topology.Disorder(time.Microsecond)},
		"Disorder and MaxAhead": {topology.Disorder(time.Second), topology.MaxAhead(time.Hour, topology.Skip())},
		"Disorder and Feedback": {topology.Disorder(time.Second), topology.Feedback()},
	} {
		top := topology.New()
		top.From(topology.NewTopic("in", serde.String, serde.String), opts...).To(topology.NewTopic("out", serde.String, serde.String))
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}
}
