package metadata

import (
	"slices"
	"testing"
)

func TestProtectionSurvivesARollback(t *testing.T) {
	// A 0.1 snapshot lists the protections first, and keeps those of deleted topics.
	image, _, err := Empty().Apply(0, 1, []Change{
		TopicConfigChange("events", UUID{1}, ProtectedKey, new("true")),
		TopicConfigChange("recreated", UUID{2}, ProtectedKey, new("true")),
		&TopicChange{Name: "events", ID: UUID{1}},
		&TopicChange{Name: "recreated", ID: UUID{3}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range image.Changes() {
		if config, ok := change.(*ConfigChange); ok && config.Resource == TopicResource {
			t.Errorf("the protection's stored form has changed to %+v", config)
		}
	}
	image, err = DecodeImage(image.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if !IsProtected(image.TopicConfig("events")) || IsProtected(image.TopicConfig("recreated")) || image.ConfiguredGroupCount() != 0 {
		t.Errorf("the image is %s", image.Encode())
	}
}

func TestProtectionIsReadOnlyForMirrors(t *testing.T) {
	described := Empty().DescribeTopicConfigs(map[string]string{ProtectedKey: "true"}, 1, -1, nil)
	readOnly := slices.DeleteFunc(described, func(c DescribedConfig) bool { return !c.ReadOnly })
	if len(readOnly) != 1 || readOnly[0].Name != ProtectedKey {
		t.Errorf("the read-only settings are %+v", readOnly)
	}
}
