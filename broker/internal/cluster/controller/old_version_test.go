package controller

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

func TestNewControllerConvertsOnlyOldVersions(t *testing.T) {
	for stored, want := range map[int16]int16{26: 27, 27: 27, 28: 27, 29: 29} {
		w := oneBrokerAfter(t, "create: orders")
		change := &metadata.FeatureChange{Name: metadata.VersionFeature, Level: stored}
		image, _, err := w.committed.Apply(w.committed.Offset()+1, 1, []metadata.Change{change})
		if err != nil {
			t.Fatal(err)
		}
		w.committed = image
		w.commitLine("lead")
		if got := w.committed.FeatureLevel(metadata.VersionFeature); got != want {
			t.Errorf("level %d has become %d, want %d", stored, got, want)
		}
	}
}
