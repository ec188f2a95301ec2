package metadata

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTopicKeysAreSoundAndSorted(t *testing.T) {
	byName := func(a, b ConfigKey) int { return strings.Compare(a.Name, b.Name) }
	if !slices.IsSortedFunc(topicKeys, byName) || !slices.IsSortedFunc(groupKeys, byName) {
		t.Error("topicKeys or groupKeys is not sorted by name")
	}
	for _, k := range slices.Concat(topicKeys, groupKeys) {
		if normal, err := k.Normalize(k.Default); !k.hidden && (err != nil || normal != k.Default) {
			t.Errorf("the default of %s is not valid or not in its normal form: %v", k.Name, err)
		}
		if k.Doc == "" {
			t.Errorf("%s has no documentation", k.Name)
		}
	}
}

func TestValidateTopicConfig(t *testing.T) {
	for _, test := range []struct{ name, value, message string }{
		{"retention.ms", "-1", ""},
		{"retention.ms", "-2", "at least -1"},
		{"retention.ms", "soon", "Invalid value soon for configuration retention.ms: Not a number of type LONG"},
		{"segment.bytes", "4294967296", "Not a number of type INT"},
		{"segment.bytes", "10", "at least 1024"},
		{"cleanup.policy", "compact, delete", ""},
		{"cleanup.policy", "shred", "one of: delete, compact"},
		{"cleanup.policy", "", ""},
		{"message.timestamp.type", "LogAppendTime", ""},
		{"message.timestamp.type", "logappendtime", "must be one of"},
		{"preallocate", "TRUE", ""},
		{"preallocate", "yes", "true or false"},
		{"min.cleanable.dirty.ratio", "1.5", "between 0 and 1"},
		{"min.cleanable.dirty.ratio", "NaN", "DOUBLE"},
		{"compression.gzip.level", "0", "between 1 and 9 or equal to -1"},
		{"compression.zstd.level", "23", "no more than 22"},
		{"remote.storage.enable", " True", "no tiered storage"},
		{"retention.years", "1", "Unknown topic config name: retention.years"},
	} {
		_, err := NormalizeTopicConfig(map[string]string{test.name: test.value})
		if test.message == "" {
			if err != nil {
				t.Errorf("%s=%s: %v", test.name, test.value, err)
			}
		} else if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s=%s: %v; want %q", test.name, test.value, err, test.message)
		}
	}
}

// The results are those of DescribeConfigs on Apache Kafka 4.4.
func TestValuesAreNormalized(t *testing.T) {
	for _, test := range [][3]string{
		{"min.insync.replicas", "\t+02 ", "2"},
		{"retention.bytes", "-5", "-5"},
		{"preallocate", " TRUE ", "true"},
		{"compression.type", " zstd ", "zstd"},
		{"cleanup.policy", " compact , delete,compact ", "compact,delete"},
		{"leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"},
		{"min.cleanable.dirty.ratio", ".50", "0.5"},
		{"min.cleanable.dirty.ratio", "0.5d", "0.5"},
		{"min.cleanable.dirty.ratio", "1", "1.0"},
		{"min.cleanable.dirty.ratio", "0", "0.0"},
		{"min.cleanable.dirty.ratio", "1e-3", "0.001"},
		{"min.cleanable.dirty.ratio", "0.0001", "1.0E-4"},
	} {
		got, err := NormalizeTopicConfig(map[string]string{test[0]: test[1]})
		if err != nil || got[test[0]] != test[2] {
			t.Errorf("%s=%q: got %q, %v, want %q", test[0], test[1], got[test[0]], err, test[2])
		}
	}
}

func TestParseTopicConfigLayers(t *testing.T) {
	static := map[string]string{"retention.ms": "1000", "segment.bytes": "2048"}
	c, err := ParseTopicConfig(static, map[string]string{"retention.ms": "5", "cleanup.policy": "compact"})
	if err != nil {
		t.Fatal(err)
	}
	if c.RetentionMs != 5 || c.SegmentBytes != 2048 || c.Delete || !c.Compact || c.RetentionBytes != -1 || c.MaxMessageBytes != 1048588 ||
		c.TimestampBeforeMaxMs != math.MaxInt64 || c.MinCleanableRatio != 0.5 {
		t.Errorf("%+v", c)
	}
	if _, err := ParseTopicConfig(map[string]string{"min.compaction.lag.ms": "10", "max.compaction.lag.ms": "5"}); !errors.Is(err, ErrConfig) {
		t.Errorf("minimum above maximum: %v", err)
	}
	if _, err := ParseTopicConfig(nil, map[string]string{"nonsense": ""}); !errors.Is(err, ErrConfig) {
		t.Errorf("unknown name: %v", err)
	}
	configs := Empty().DescribeTopicConfigs(map[string]string{"retention.ms": "5"}, 1, -1, static)
	shown := configs[slices.IndexFunc(configs, func(c DescribedConfig) bool { return c.Name == "retention.ms" })]
	got := fmt.Sprintf("%s %v", *shown.Value, shown.Source)
	for _, v := range shown.ConfigSynonyms {
		got += fmt.Sprint(", ", v.Name, "=", *v.Value, " ", v.Source)
	}
	if want := "5 DYNAMIC_TOPIC_CONFIG, retention.ms=5 DYNAMIC_TOPIC_CONFIG, log.retention.ms=1000 STATIC_BROKER_CONFIG, log.retention.ms=604800000 DEFAULT_CONFIG"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestTopicDefault(t *testing.T) {
	for _, test := range []struct {
		name, value, topic, want string
		ok                       bool
	}{
		{"log.retention.hours", "2", "retention.ms", "7200000", true},
		{"log.retention.hours", "-1", "retention.ms", "-1", true},
		{"log.retention.minutes", "-2", "retention.ms", "-1", true},
		{"log.cleanup.policy", " compact , delete", "cleanup.policy", "compact,delete", true},
		{"log.retention.ms", "12", "retention.ms", "12", true},
		{"message.max.bytes", "99", "max.message.bytes", "99", true},
		{"min.insync.replicas", "2", "min.insync.replicas", "2", true},
		{"retention.ms", "1", "", "", false},
	} {
		topic, value, _, ok, err := TopicDefault(test.name, test.value)
		if topic != test.topic || value != test.want || ok != test.ok || err != nil {
			t.Errorf("TopicDefault(%s, %s) = %s, %s, %v, %v", test.name, test.value, topic, value, ok, err)
		}
	}
	for _, value := range []string{"x", "2147483648"} {
		if _, _, _, _, err := TopicDefault("log.retention.hours", value); !errors.Is(err, ErrConfig) {
			t.Errorf("log.retention.hours=%s: %v", value, err)
		}
	}
}

func TestDuration(t *testing.T) {
	if Duration(math.MaxInt64) != math.MaxInt64 || Duration(-1) >= 0 || Duration(1500) != 1500*time.Millisecond {
		t.Error(Duration(math.MaxInt64), Duration(-1), Duration(1500))
	}
}
