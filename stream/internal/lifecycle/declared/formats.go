package declared

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// operationOn returns Read for an app's inputs, and Write for its other topics.
func operationOn(m *manifest.Manifest, topic string) kmsg.ACLOperation {
	if m.Input(topic) != nil {
		return kmsg.ACLOperationRead
	}
	return kmsg.ACLOperationWrite
}

// FormatsIn returns the formats that one app declares for a topic, which may be a changelog. They are zero for other apps' topics.
func FormatsIn(m *manifest.Manifest, topic string) decode.Formats {
	for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
		if s.Changelog == topic && topic != "" {
			return changelogFormats(s)
		}
	}
	for _, t := range slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions) {
		if t.Topic == topic {
			return decode.Formats{Key: t.Key, Value: t.Value}
		}
	}
	return decode.Formats{}
}

func changelogFormats(s manifest.Store) decode.Formats {
	f := decode.Formats{Key: s.Key, Value: "row(" + s.Value + ")"}
	switch {
	case s.Kind == "versioned":
		f = decode.Formats{Key: "versioned(" + s.Key + ")", Value: "version(" + s.Value + ")"}
	case s.Kind == "events":
		f.Value = s.Value
	case s.Kind == "window" && !strings.HasPrefix(s.Key, "windowed("):
		f.Key = "windowed(" + s.Key + ")"
	case s.Kind == "session" && !strings.HasPrefix(s.Key, "session("):
		f.Key = "session(" + s.Key + ")"
	}
	return f
}
