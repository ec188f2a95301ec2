package decode

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/deploy"
)

// Formats are the formats of the records of a topic, for [Bytes].
type Formats struct{ Key, Value string }

// FormatsOf returns the formats of the topics that an app reads and writes, including its changelogs.
func FormatsOf(m *deploy.Manifest) map[string]Formats {
	formats := map[string]Formats{}
	for _, t := range slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions) {
		formats[t.Topic] = Formats{t.Key, t.Value}
	}
	for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
		f := Formats{s.Key, "row(" + s.Value + ")"}
		switch {
		case s.Kind == "versioned":
			f = Formats{"versioned(" + s.Key + ")", "version(" + s.Value + ")"}
		case s.Kind == "events":
			f.Value = s.Value
		case s.Kind == "window" && !strings.HasPrefix(s.Key, "windowed("):
			f.Key = "windowed(" + s.Key + ")"
		case s.Kind == "session" && !strings.HasPrefix(s.Key, "session("):
			f.Key = "session(" + s.Key + ")"
		}
		if s.Changelog != "" {
			formats[s.Changelog] = f
		}
	}
	return formats
}
