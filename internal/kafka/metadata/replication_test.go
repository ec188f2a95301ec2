package metadata

import "testing"

func TestDefaultReplicationFactor(t *testing.T) {
	for _, test := range []struct {
		brokers          int
		configured, want int16
	}{{0, 0, 1}, {1, 0, 1}, {2, 0, 2}, {3, 0, 3}, {7, 0, 3}, {7, 1, 1}, {3, 5, 5}} {
		image := &Image{brokers: make([]Broker, test.brokers)}
		if got := image.DefaultReplicationFactor(test.configured); got != test.want {
			t.Errorf("%+v: got %d", test, got)
		}
	}
}

func TestRequiredInSyncReplicas(t *testing.T) {
	for _, test := range []struct {
		name             string
		setting          MinInSync
		replicas, adding int
		want             int
	}{
		{name: "one replica", replicas: 1, want: 1},
		{name: "two replicas", replicas: 2, want: 1},
		{name: "three replicas", replicas: 3, want: 2},
		{name: "five replicas", replicas: 5, want: 2},
		{name: "growing from one to three", replicas: 3, adding: 2, want: 1},
		{name: "moving one of three", replicas: 4, adding: 1, want: 2},
		{name: "set lower", setting: 1, replicas: 3, want: 1},
		{name: "set higher", setting: 2, replicas: 2, want: 2},
		{name: "set above the replication factor", setting: 2, replicas: 2, adding: 1, want: 1},
	} {
		p := Partition{Replicas: make([]int32, test.replicas), Adding: make([]int32, test.adding)}
		if got := test.setting.Required(p.OriginalFactor()); got != test.want {
			t.Errorf("%s: got %d, want %d", test.name, got, test.want)
		}
	}
}

func TestNodeDoesNotUseItsOwnMinInSync(t *testing.T) {
	image := &Image{features: map[string]int16{ELRFeature: 1}}
	defaults := image.TopicConfigDefaults(1, map[string]string{MinInSyncKey: "1", "retention.ms": "5"})
	if len(defaults) != 1 || defaults["retention.ms"] != "5" {
		t.Errorf("got the defaults %v, want only retention.ms", defaults)
	}
}
