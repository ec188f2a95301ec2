package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ErrConfig means that a configuration has an unknown name or an invalid value.
var ErrConfig = errors.New("invalid configuration")

// TopicKeys returns all topic configurations, sorted by name. The slice is shared.
func TopicKeys() []ConfigKey { return topicKeys }

func LookupTopicKey(name string) (*ConfigKey, bool) { return lookupKey(topicKeys, name) }

// lookupKey searches keys that are sorted by name.
func lookupKey(keys []ConfigKey, name string) (*ConfigKey, bool) {
	n, ok := slices.BinarySearchFunc(keys, name, func(k ConfigKey, name string) int { return strings.Compare(k.Name, name) })
	if !ok {
		return nil, false
	}
	return &keys[n], true
}

// LookupKey returns the description of a configuration that clients can set on resources of this kind.
func (r Resource) LookupKey(name string) (*ConfigKey, bool) {
	switch r {
	case TopicResource:
		return LookupTopicKey(name)
	case GroupResource:
		return lookupKey(groupKeys, name)
	}
	return LookupDynamicKey(name)
}

// Normalize checks a value and returns it in the form in which Kafka shows it: "+01 " becomes "1", "TRUE"
// becomes "true", and "compact, delete" becomes "compact,delete". Tools parse the values that they
// get from DescribeConfigs, and some fail on any other form.
func (k *ConfigKey) Normalize(value string) (string, error) {
	if k.topicDefault {
		if _, _, _, _, err := TopicDefault(k.Name, value); err != nil {
			return "", err
		}
	}
	normal, complaint := k.parse(strings.TrimSpace(value))
	if complaint == "" && k.check != nil {
		complaint = k.check(normal)
	}
	if complaint != "" {
		return "", fmt.Errorf("%w: Invalid value %.100s for configuration %s: %s", ErrConfig, value, k.Name, complaint)
	}
	return normal, nil
}

// parse returns the normal form of a value, or what is wrong with it in Kafka's words.
func (k *ConfigKey) parse(value string) (normal, complaint string) {
	switch k.Type {
	case BooleanConfig:
		normal = strings.ToLower(value)
		if normal != "true" && normal != "false" {
			return "", "Expected value to be either true or false"
		}
		return normal, ""
	case IntConfig, LongConfig:
		bits := 64
		if k.Type == IntConfig {
			bits = 32
		}
		n, err := strconv.ParseInt(value, 10, bits)
		switch {
		case err != nil:
			return "", "Not a number of type " + k.Type.String()
		case n < k.min:
			return "", fmt.Sprint("Value must be at least ", k.min)
		case k.max != 0 && n > k.max:
			return "", fmt.Sprint("Value must be no more than ", k.max)
		}
		return strconv.FormatInt(n, 10), ""
	case DoubleConfig:
		n, err := strconv.ParseFloat(javaSuffix.ReplaceAllString(value, "$1"), 64)
		switch {
		case err != nil || math.IsNaN(n):
			return "", "Not a number of type DOUBLE"
		case n < float64(k.min) || n > float64(k.max):
			return "", fmt.Sprintf("Value must be between %d and %d", k.min, k.max)
		}
		return javaDouble(n), ""
	}
	items := []string{value}
	if k.Type == ListConfig {
		items = distinct(SplitList(value))
	}
	if k.oneOf != nil && slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(k.oneOf, item) }) {
		return "", "String must be one of: " + strings.Join(k.oneOf, ", ")
	}
	return strings.Join(items, ","), ""
}

// javaSuffix matches the letter that Java allows after a number, as in 0.5d.
var javaSuffix = regexp.MustCompile(`([0-9.])[dDfF]$`)

// javaDouble formats a number like Java's Double.toString: 1.0, 0.001, 1.0E-4.
func javaDouble(n float64) string {
	format := byte('f')
	if size := math.Abs(n); size != 0 && (size < 1e-3 || size >= 1e7) {
		format = 'E'
	}
	digits, exponent, scientific := strings.Cut(strconv.FormatFloat(n, format, -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if !scientific {
		return digits
	}
	power, _ := strconv.Atoi(exponent) // removes the plus sign and zeros
	return digits + "E" + strconv.Itoa(power)
}

// distinct removes repeated items and keeps the order.
func distinct(items []string) []string {
	seen := make(map[string]bool, len(items))
	return slices.DeleteFunc(items, func(item string) bool {
		repeated := seen[item]
		seen[item] = true
		return repeated
	})
}

// SplitList splits the value of a list configuration.
func SplitList(value string) []string {
	var items []string
	for item := range strings.SplitSeq(value, ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

// NormalizeTopicConfig checks the names and values of a topic's configuration, and returns a copy with
// the values in their normal form. See [ConfigKey.Normalize].
func NormalizeTopicConfig(config map[string]string) (map[string]string, error) {
	return normalizeConfig(TopicResource, config)
}

func normalizeConfig(r Resource, config map[string]string) (map[string]string, error) {
	normal := make(map[string]string, len(config))
	for _, name := range ConfigNames(config) {
		k, ok := r.LookupKey(name)
		if !ok {
			return nil, fmt.Errorf("%w: Unknown %s config name: %.100s", ErrConfig, r, name)
		}
		var err error
		normal[name], err = k.Normalize(config[name])
		if err != nil {
			return nil, err
		}
	}
	return normal, nil
}

// TopicConfig is a topic's effective configuration, including defaults. Use [Duration] to convert its millisecond
// fields.
type TopicConfig struct {
	Delete, Compact       bool // cleanup.policy
	CompressionType       string
	RetentionMs           int64 // negative for no limit
	RetentionBytes        int64 // negative for no limit
	SegmentBytes          int32
	SegmentMs             int64
	SegmentIndexBytes     int32
	IndexIntervalBytes    int32
	MaxMessageBytes       int32
	MaxRecordBytes        int32 // max.decompressed.message.bytes
	LogAppendTime         bool  // message.timestamp.type
	TimestampBeforeMaxMs  int64
	TimestampAfterMaxMs   int64
	MinInSyncReplicas     MinInSync
	DeleteRetentionMs     int64
	MinCleanableRatio     float64
	MinCompactionLagMs    int64
	MaxCompactionLagMs    int64
	UncleanLeaderElection bool
	LeaderThrottled       ThrottledReplicas
	FollowerThrottled     ThrottledReplicas
}

// ParseTopicConfig merges layers of topic settings on top of Kafka's defaults, with later layers taking precedence.
// The layers are usually the broker's defaults followed by the topic's own settings. Unknown names and invalid values
// fail with ErrConfig.
func ParseTopicConfig(layers ...map[string]string) (TopicConfig, error) {
	v := values{}
	for _, layer := range layers {
		normal, err := NormalizeTopicConfig(layer)
		if err != nil {
			return TopicConfig{}, err
		}
		maps.Copy(v, normal)
	}
	c := TopicConfig{
		CompressionType: v.text("compression.type"),
		RetentionMs:     v.number("retention.ms"), RetentionBytes: v.number("retention.bytes"),
		SegmentBytes: int32(v.number("segment.bytes")), SegmentMs: v.number("segment.ms"),
		SegmentIndexBytes: int32(v.number("segment.index.bytes")), IndexIntervalBytes: int32(v.number("index.interval.bytes")),
		MaxMessageBytes:      int32(v.number("max.message.bytes")),
		MaxRecordBytes:       int32(v.number("max.decompressed.message.bytes")),
		LogAppendTime:        v.text("message.timestamp.type") == "LogAppendTime",
		TimestampBeforeMaxMs: v.number("message.timestamp.before.max.ms"),
		TimestampAfterMaxMs:  v.number("message.timestamp.after.max.ms"),
		DeleteRetentionMs:    v.number("delete.retention.ms"),
		MinCompactionLagMs:   v.number("min.compaction.lag.ms"), MaxCompactionLagMs: v.number("max.compaction.lag.ms"),
		UncleanLeaderElection: v.text("unclean.leader.election.enable") == "true",
	}
	if _, set := v[MinInSyncKey]; set {
		c.MinInSyncReplicas = MinInSync(v.number(MinInSyncKey))
	}
	if size := v.number("internal.segment.bytes"); size > 0 {
		c.SegmentBytes = int32(size)
	}
	c.MinCleanableRatio, _ = strconv.ParseFloat(v.text("min.cleanable.dirty.ratio"), 64)
	c.LeaderThrottled = SplitList(v.text(LeaderThrottledReplicas))
	c.FollowerThrottled = SplitList(v.text(FollowerThrottleReplicas))
	policies := SplitList(v.text("cleanup.policy"))
	c.Delete = slices.Contains(policies, "delete")
	c.Compact = slices.Contains(policies, "compact")
	if c.MinCompactionLagMs > c.MaxCompactionLagMs {
		return TopicConfig{}, fmt.Errorf("%w: min.compaction.lag.ms %d is larger than max.compaction.lag.ms %d",
			ErrConfig, c.MinCompactionLagMs, c.MaxCompactionLagMs)
	}
	return c, nil
}

// values maps the names of explicitly set settings to their normalized values.
type values map[string]string

func (v values) text(name string) string { return TopicSetting(name, v) }

// TopicSetting returns the value of a known topic setting in the first layer that has one, or else Kafka's default.
func TopicSetting(name string, layers ...map[string]string) string {
	for _, layer := range layers {
		if value, ok := layer[name]; ok {
			return value
		}
	}
	key, _ := LookupTopicKey(name)
	return key.Default
}

func (v values) number(name string) int64 {
	n, _ := strconv.ParseInt(v.text(name), 10, 64)
	return n
}

// Duration converts milliseconds to a duration, capped at the maximum of about 292 years. Negative values mean no
// limit in Kafka, and stay negative.
func Duration(ms int64) time.Duration {
	if ms > math.MaxInt64/int64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}

// TopicDefault converts a broker configuration to the topic configuration whose default it sets,
// for example log.retention.hours=1 to retention.ms=3600000. If several broker configurations set
// the same default, the one with the lowest rank takes precedence. ok is false if name does not set
// a default.
func TopicDefault(name, value string) (topicName, topicValue string, rank int, ok bool, err error) {
	for n := range topicKeys {
		k := &topicKeys[n]
		for rank, s := range k.Synonyms {
			if s.Name != name {
				continue
			}
			number, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			switch {
			case err == nil && number < 0 && k.Name == "retention.ms":
				value = "-1" // in broker settings, Kafka treats any negative retention as unlimited
			case s.Factor == 1:
			case err != nil || number > math.MaxInt32 || number < math.MinInt32:
				return "", "", 0, true, fmt.Errorf("%w: Invalid value %.100s for configuration %s: Not a number of type INT", ErrConfig, value, name)
			default:
				value = strconv.FormatInt(number*s.Factor, 10)
			}
			if value, err = k.Normalize(value); err != nil {
				return "", "", 0, true, fmt.Errorf("%s: %w", name, err)
			}
			return k.Name, value, rank, true, nil
		}
	}
	return "", "", 0, false, nil
}
