package manifest_test

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestStages(t *testing.T) {
	branches := manifest.Flow{"in": {"a", "b"}, "a": {"b"}, "b": {"sink"}, "other": {"a"}, "sink": nil}
	saga := manifest.Flow{"events": {"commands", "by-city"}, "commands": {"events"}, "by-city": nil}
	loop := manifest.Flow{"in": {"a", "b"}, "a": {"b"}, "b": {"a"}}
	for _, c := range []struct {
		flow manifest.Flow
		from string
		to   []string
		want string
	}{
		{branches, "in", nil, "[[in] [a b] [b sink] [sink]]"},
		{branches, "in", []string{"a"}, "[[in] [a]]"},
		{branches, "in", []string{"b"}, "[[in] [a b] [b]]"},
		{branches, "in", []string{"in"}, "[[in]]"},
		{branches, "in", []string{"other"}, "[]"},
		{saga, "events", nil, "[[events] [by-city commands]]"},
		{saga, "events", []string{"events"}, "[[events]]"},
		{saga, "commands", []string{"by-city"}, "[[commands] [events] [by-city]]"},
		{loop, "in", nil, "[[in] [a b] [a b]]"},
	} {
		if got := fmt.Sprint(c.flow.Stages(c.from, c.to)); got != c.want {
			t.Errorf("from %s to %v in %v: got %s, want %s", c.from, c.to, c.flow, got, c.want)
		}
	}
}
