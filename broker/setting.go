package broker

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/certs"
)

// setting describes one named setting, and points to the Config field that stores it.
type setting struct {
	name string
	// field points to the Config field that stores the setting. A zero there means unset, unless [Config.Set] has stored
	// it. An exported field whose zero is valid is a pointer, since users can also assign it.
	field    any
	standard any // the default; nil if there is none
	rule     rule
	doc      string
}

// rule defines the allowed values of a setting or, for a list, of its items.
type rule struct {
	least, most  int64    // smallest and largest number, in the unit of the setting
	words        []string // allowed words; for a bool, those for false and true
	form         string   // describes the allowed values
	accepts      func(string) bool
	prefix       string // comes before the value in Kafka's notation
	secret       bool   // messages must not contain the value
	hidesInvalid bool   // messages must not contain a value that was refused
}

var (
	// Kafka accepts a list of directories, but Leat supports only one. Reject commas, so that a list isn't mistaken for
	// the name of a new, empty directory.
	directory = rule{form: "one directory, without a comma", accepts: func(s string) bool { return !strings.Contains(s, ",") }}
	onOff     = oneOf("false", "true")
	address   = rule{form: "HOST:PORT", accepts: isAddress}
	listener  = rule{form: "a list of NAME://HOST:PORT with different names", accepts: isListenerList, prefix: "PLAINTEXT://"}
	gossipKey = rule{form: "16, 24 or 32 bytes in base64", accepts: isGossipKey, secret: true}
)

func atLeast(least int64) rule       { return rule{least: least, most: math.MaxInt64} }
func between(least, most int64) rule { return rule{least: least, most: most} }

func oneOf(words ...string) rule {
	return rule{words: words, form: strings.Join(words, ", "), accepts: func(s string) bool { return slices.Contains(words, s) }}
}

func upToBytes(n int) rule {
	return rule{form: fmt.Sprintf("at most %d bytes", n), accepts: func(s string) bool { return len(s) <= n }}
}

func isAddress(s string) bool {
	_, _, err := splitAddress(s)
	return err == nil
}

func isGossipKey(s string) bool {
	keys, _ := certs.ParseGossipKeys(s)
	return len(keys) == 1
}

// set sets the field to a value in Kafka's notation.
func (s *setting) set(text string) error {
	v, err := s.parse(text)
	if err != nil {
		return err
	}
	s.assign(v)
	return nil
}

// complete applies the default if the setting is unset, and otherwise validates its value.
func (s *setting) complete(zeroed bool) error {
	if text, ok := s.value(zeroed); ok {
		_, err := s.parse(text)
		return err
	}
	if s.standard != nil {
		s.assign(reflect.ValueOf(s.standard).Convert(s.kind()))
	}
	return nil
}

// kind returns the type of the values.
func (s *setting) kind() reflect.Type {
	t := reflect.TypeOf(s.field).Elem()
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func (s *setting) assign(v reflect.Value) {
	field := reflect.ValueOf(s.field).Elem()
	if field.Kind() == reflect.Pointer { // allocate a new value, because copies of the Config may share the old one
		field.Set(reflect.New(v.Type()))
		field = field.Elem()
	}
	field.Set(v)
}

// value returns the value in Kafka's notation, and whether there is one. zeroed says that 0 or false is a value.
func (s *setting) value(zeroed bool) (text string, ok bool) {
	v := reflect.ValueOf(s.field).Elem()
	isEmpty := (v.Kind() == reflect.Slice || v.Kind() == reflect.String) && v.Len() == 0
	if isEmpty || (v.IsZero() && !zeroed) {
		return "", false
	}
	return s.format(reflect.Indirect(v)), true
}

// isZeroed reports whether the field, which has just been set, has a zero or false that overrides the default.
func (s *setting) isZeroed() bool {
	return s.standard != nil && reflect.ValueOf(s.field).Elem().IsZero()
}

func (s *setting) format(v reflect.Value) string {
	switch v := v.Interface().(type) {
	case bool:
		if v {
			return s.rule.words[1]
		}
		return s.rule.words[0]
	case time.Duration:
		if v < 0 {
			return "-1"
		}
		return strconv.FormatInt(int64(v/s.unit()), 10)
	case string:
		if first, _, _ := strings.Cut(v, ","); strings.Contains(first, "://") {
			return v // the listener already has a name, so don't add the default prefix
		}
	case []string:
		return strings.Join(v, ",")
	}
	return s.rule.prefix + fmt.Sprint(v)
}

// parse decodes a value in Kafka's notation and checks it.
func (s *setting) parse(text string) (reflect.Value, error) {
	v := reflect.New(s.kind()).Elem()
	word := slices.IndexFunc(s.rule.words, func(w string) bool { return strings.EqualFold(w, text) })
	if word >= 0 {
		text = s.rule.words[word]
	}
	var ok bool
	switch v.Kind() {
	case reflect.Bool:
		ok = word >= 0
		v.SetBool(word == 1)
	case reflect.String:
		v.SetString(strings.TrimPrefix(text, s.rule.prefix))
		ok = (v.Len() == 0 && s.standard == nil) || s.rule.accepts(v.String())
	case reflect.Slice:
		items := metadata.SplitList(text)
		ok = !slices.ContainsFunc(items, func(item string) bool { return !s.rule.accepts(item) })
		v.Set(reflect.ValueOf(items))
	case reflect.Float64:
		n, err := strconv.ParseFloat(text, 64)
		ok = err == nil && n >= float64(s.rule.least)
		v.SetFloat(n)
	default:
		n, err := strconv.ParseInt(text, 10, 64)
		if s.unit() > 1 && s.rule.most == math.MaxInt64 {
			n = min(n, s.most()) // Kafka users write the maximum to mean "never", and 292 years is close enough
		}
		ok = err == nil && n >= s.rule.least && n <= s.most()
		v.SetInt(n * int64(s.unit()))
	}
	if ok {
		return v, nil
	}
	if s.rule.secret || s.rule.hidesInvalid {
		text = hidden
	}
	return v, invalid(s.name, text, "must be "+s.allowed())
}

// unit returns the unit of a numeric setting. A duration's unit comes from the name's suffix, such as ".ms".
func (s *setting) unit() time.Duration {
	if s.kind() != reflect.TypeFor[time.Duration]() {
		return 1
	}
	units := map[string]time.Duration{"ms": time.Millisecond, "seconds": time.Second, "minutes": time.Minute}
	return units[s.name[strings.LastIndexByte(s.name, '.')+1:]]
}

// most returns the largest number that the rule allows and the field can store.
func (s *setting) most() int64 {
	return min(s.rule.most, (1<<(s.kind().Bits()-1)-1)/int64(s.unit()))
}

// allowed returns a description of the allowed values.
func (s *setting) allowed() string {
	switch {
	case s.kind().Kind() == reflect.Slice:
		return "a list of " + s.rule.form
	case s.rule.words != nil:
		return "one of " + s.rule.form
	case s.rule.accepts != nil:
		return s.rule.form
	case s.rule.most == math.MaxInt64:
		return fmt.Sprintf("at least %d", s.rule.least)
	}
	return fmt.Sprintf("between %d and %d", s.rule.least, s.rule.most)
}

// configType returns the type that DescribeConfigs reports.
func (s *setting) configType() metadata.ConfigType {
	switch s.kind().Kind() {
	case reflect.Bool:
		if s.rule.words[1] == "true" {
			return metadata.BooleanConfig
		}
		return metadata.StringConfig
	case reflect.String:
		return metadata.StringConfig
	case reflect.Slice:
		return metadata.ListConfig
	case reflect.Float64:
		return metadata.DoubleConfig
	}
	if s.most() > math.MaxInt32 {
		return metadata.LongConfig
	}
	return metadata.IntConfig
}
