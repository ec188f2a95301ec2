package console

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// recordFormats holds a topic's key and value formats, as accepted by [decodeBytes].
type recordFormats struct{ Key, Value string }

// declaredFormats returns the formats of the topics that an app reads and writes, including its changelogs.
func declaredFormats(m *deploy.Manifest) map[string]recordFormats {
	formats := map[string]recordFormats{}
	for _, t := range slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions) {
		formats[t.Topic] = recordFormats{t.Key, t.Value}
	}
	for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
		f := recordFormats{s.Key, "row(" + s.Value + ")"}
		switch {
		case s.Kind == "versioned":
			f = recordFormats{"versioned(" + s.Key + ")", "version(" + s.Value + ")"}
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
