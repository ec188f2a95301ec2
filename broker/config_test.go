package broker

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDefaultsAreValid(t *testing.T) {
	c := Config{DataDir: "data"}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	if c.Listen != "127.0.0.1:9092" || c.Gossip != "" || c.NodeID != 0 || c.Flush != FlushSync || !*c.Topics.AutoCreate || c.tuning.Limits.Connections != 50_000 {
		t.Errorf("%+v", c)
	}
}

func TestErrorsNameTheSetting(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"log.dirs=: set the broker's data":            func(c *Config) { c.DataDir = "" },
		"log.dirs=/a,/b: must be one directory":       func(c *Config) { c.DataDir = "/a,/b" },
		"node.id=-1: must be at least 1":              func(c *Config) { c.NodeID = -1 },
		"listeners=PLAINTEXT://9092: must be":         func(c *Config) { c.Listen = "9092" },
		"listeners=:9092: listens on all":             func(c *Config) { c.Listen = ":9092" },
		"admin.listener=h:70000: must be HOST:PORT":   func(c *Config) { c.Admin = "h:70000" },
		"gossip.encryption.key=(hidden): must be":     func(c *Config) { c.tuning.GossipKeys = []string{"c2hvcnQ="} },
		"gossip.join=a:1,h: must be a list of HOST":   func(c *Config) { c.Join = []string{"a:1", "h"} },
		"bootstrap.expect=99: must be between":        func(c *Config) { c.BootstrapExpect = 99 },
		"process.roles=broker: a node that is not":    func(c *Config) { c.Roles = []string{"broker"} },
		"process.roles=king: must be a list of":       func(c *Config) { c.Roles = []string{"king"} },
		"flush=never: must be one of sync, interval":  func(c *Config) { c.Flush = "never" },
		"num.partitions=-5: must be":                  func(c *Config) { c.Topics.Partitions = -5 },
		"max.connections=-5: must be":                 func(c *Config) { c.tuning.Limits.Connections = -5 },
		"flush.interval.ms=0: must be":                func(c *Config) { c.FlushInterval = time.Microsecond },
		"rebalance.delay.ms=-1: must be":              func(c *Config) { c.tuning.Groups.InitialRebalanceDelay = -1 },
		"set it on each topic":                        func(c *Config) { c.Topics.Defaults = map[string]string{"leat.protected": "true"} },
		"Invalid value x for configuration":           func(c *Config) { c.Topics.Defaults = map[string]string{"retention.ms": "x"} },
		"group.min.session.timeout.ms=1h0m0s: must n": func(c *Config) { c.tuning.Groups.MinSessionTimeout = time.Hour },
	} {
		c := Config{DataDir: "data"}
		change(&c)
		err := c.complete()
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v; want one line with %q", err, want)
		}
	}
}

func TestSet(t *testing.T) {
	var c Config
	for _, s := range [][2]string{
		{"node.id", "7"}, {"listeners", "PLAINTEXT://localhost:1"}, {"advertised.listeners", "PLAINTEXT://h:2"},
		{"log.dirs", "/d"}, {"flush", "os"}, {"auto.create.topics.enable", "False"}, {"offsets.retention.minutes", "5"},
		{"log.retention.ms", "77"}, {"log.retention.hours", "1"}, {"log.roll.hours", "2"}, {"log.roll.ms", "9"},
		{"num.io.threads", "8"}, {"process.roles", "broker, controller"},
		{"replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"},
	} {
		if err := c.Set(s[0], s[1]); err != nil {
			t.Errorf("Set(%s, %s): %v", s[0], s[1], err)
		}
	}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	if c.NodeID != 7 || c.Listen != "localhost:1" || c.Advertise != "h:2" || c.DataDir != "/d" || c.Flush != FlushOS || !c.tuning.Handlers.RackAware ||
		*c.Topics.AutoCreate || c.tuning.Groups.OffsetsRetention != 5*time.Minute || len(c.ignored) != 1 || len(c.Roles) != 2 {
		t.Errorf("%+v", c)
	}
	if d := c.Topics.Defaults; d["retention.ms"] != "77" || d["segment.ms"] != "9" {
		t.Errorf("the stronger synonym does not win: %v", d)
	}
	for _, s := range [][2]string{
		{"no.such.setting", "1"}, {"node.id", "x"}, {"node.id", "0"}, {"num.partitions", "99999999999"}, {"default.replication.factor", "70000"},
		{"listeners", ""}, {"listeners", "SSL://h:1,ssl://h:2"}, {"listeners", "PLAINTEXT://h"}, {"auto.create.topics.enable", "maybe"},
		{"connections.max.idle.ms", "-2"}, {"connections.max.idle.ms", "9223372036854775808"}, {"log.retention.hours", "x"},
		{"message.max.bytes", "-1"}, {"group.initial.rebalance.delay.ms", "-1"}, {"log.cleaner.io.max.bytes.per.second", "NaN"},
	} {
		if err := c.Set(s[0], s[1]); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), s[0]) || !strings.Contains(err.Error(), s[1]) {
			t.Errorf("Set(%s, %s) = %v; want ErrConfig with name and value", s[0], s[1], err)
		}
	}
}

// TestZeroIsKept sets every setting that accepts zero to it: the default must not replace it.
func TestZeroIsKept(t *testing.T) {
	c := Config{DataDir: "data"}
	var zeros []string
	for _, s := range c.settings() {
		for _, zero := range []string{"0", "false"} {
			if c.Set(s.name, zero) == nil && s.name != "log.dirs" && s.name != "log.dir" && s.name != "broker.rack" && s.name != "cluster.name" {
				zeros = append(zeros, s.name)
			}
		}
	}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	for _, s := range c.settings() {
		for _, name := range zeros {
			if value, _ := s.value(c.zeroed[s.name]); s.name == name && value != "0" && value != "false" && value != "" {
				t.Errorf("%s is %s after it was set to zero", name, value)
			}
		}
	}
	if len(zeros) < 10 {
		t.Errorf("only these settings accept zero: %v", zeros)
	}
}

// TestCopiesAreIndependent changes a copy of a configuration.
func TestCopiesAreIndependent(t *testing.T) {
	c := Config{DataDir: "data"}
	if err := errors.Join(c.Set("max.connections", "5"), c.Set("log.retention.ms", "5")); err != nil {
		t.Fatal(err)
	}
	other := c
	if err := errors.Join(other.Set("max.connections", "6"), other.Set("log.retention.ms", "6")); err != nil {
		t.Fatal(err)
	}
	if c.tuning.Limits.Connections != 5 || c.Topics.Defaults["retention.ms"] != "5" {
		t.Errorf("the copy changed its original: %+v", c)
	}
}

func TestSetFrom(t *testing.T) {
	var c Config
	if err := c.SetFrom(strings.NewReader("# comment\n! another\n\n node.id = 3 \nbroker.rack=a=b\n")); err != nil {
		t.Fatal(err)
	}
	if c.NodeID != 3 || c.Rack != "a=b" {
		t.Errorf("%+v", c)
	}
	t.Setenv("RACK_OF_TEST", "r1")
	if err := c.SetFrom(strings.NewReader(`node.id=overridden
node.id: 4
log.dirs /data
log.dir=/tmp/kafka-logs
gossip.join=a:1,\
    b:2
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
broker.rack=${env:RACK_OF_TEST}`)); err != nil || c.NodeID != 4 || c.DataDir != "/data" || len(c.Join) != 2 || c.Rack != "r1" {
		t.Errorf("%v: %+v", err, c)
	}
}

func TestAllMistakesOfAFileAreReported(t *testing.T) {
	err := new(Config).SetFrom(strings.NewReader("a line\nnode.id=1\n\n# comment\nnum.partitions=\\\n many\nx=\\u12\ncreate.topic.policy.class.name=Strict\n"))
	if !errors.Is(err, ErrConfig) {
		t.Fatal(err)
	}
	for _, want := range []string{"line 1: invalid setting: a=line: unknown", "line 5: invalid setting: num.partitions=many", "line 7: x: invalid", "line 8: "} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in:\n%v", want, err)
		}
	}
	c := Config{Listen: ":9092", Roles: []string{BrokerRole}}
	if err := c.complete(); err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("got %v, want the listener, the directory and the roles", err)
	}
}

func TestSettingsAreDescribedOnce(t *testing.T) {
	c := Config{DataDir: "data"}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	list := c.describe()
	for n, s := range list {
		if s.Doc == "" || (n > 0 && list[n-1].Name == s.Name) {
			t.Errorf("setting %q has no description or two rows", s.Name)
		}
		if s.Value != s.Default && s.Name != "log.dirs" && s.Name != "log.dir" {
			t.Errorf("%s is %q, not its default %q", s.Name, s.Value, s.Default)
		}
		if slices.ContainsFunc(ignoredSettings, func(i ignoredSetting) bool { return matches(i.names, s.Name) }) {
			t.Errorf("setting %q is both known and ignored", s.Name)
		}
	}
}
