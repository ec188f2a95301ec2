package declared

import (
	"testing"

	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestFormatsIn(t *testing.T) {
	m := &manifest.Manifest{
		Topics: []manifest.Topic{{Topic: "out", Key: "string", Value: "int64"}},
		Stores: []manifest.Store{
			{Changelog: "w", Kind: "window", Key: "int64", Value: "int64"},
			{Changelog: "v", Kind: "versioned", Key: "string", Value: "json(main.T)"},
			{Kind: "key-value", Key: "string", Value: "string"},
		},
	}
	for topic, want := range map[string]decode.Formats{
		"out":   {Key: "string", Value: "int64"},
		"w":     {Key: "windowed(int64)", Value: "row(int64)"},
		"v":     {Key: "versioned(string)", Value: "version(json(main.T))"},
		"other": {},
		"":      {},
	} {
		if got := FormatsIn(m, topic); got != want {
			t.Errorf("topic %q has the formats %v, want %v", topic, got, want)
		}
	}
}
