package controller

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// world runs a controller for scripts. It commits when the script says so.
type world struct {
	t         testing.TB
	c         *Controller
	now       time.Time
	committed *metadata.Image
	offset    int64
	queue     []Proposal
	ids       uint64
	out       strings.Builder
	quiet     bool // do not print the effects
	spread    Spread
	imbalance Imbalance

	topicDefaults map[string]string
	healAfter     time.Duration
}

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func newWorld(t testing.TB) *world {
	w := &world{t: t, now: start, committed: metadata.Empty(), offset: -1}
	w.topicDefaults = map[string]string{metadata.MinInSyncKey: "1"} // many scenarios need a leader that commits alone
	w.restart()
	return w
}

func (w *world) restart() {
	w.c = New(Config{NodeID: 1, Partitions: 1, Replication: 1, Session: 9 * time.Second, RecoveryTimeout: time.Minute, Imbalance: w.imbalance, Spread: w.spread,
		TopicDefaults: w.topicDefaults,
		HealAfter:     w.healAfter, Moves: Moves{AtOnce: 2, Rate: 1000},
		NewTopicID: func() (metadata.UUID, error) { return w.uuid(), nil }})
	w.queue = nil
}

// uuid returns the next id of a fixed sequence.
func (w *world) uuid() metadata.UUID {
	w.ids++
	var u metadata.UUID
	binary.BigEndian.PutUint64(u[8:], w.ids)
	return u
}

func (w *world) ask(id uint64, request kmsg.Request) Effects {
	return w.step(Request{ID: id, Body: request})
}

func (w *world) step(e Event) Effects {
	fx := w.c.Step(w.now, e)
	w.queue = append(w.queue, fx.Proposals...)
	if w.quiet {
		return fx
	}
	for _, p := range fx.Proposals {
		fmt.Fprintf(&w.out, "propose %d\n", p.ID)
		for n, c := range p.Changes {
			if n == 12 {
				fmt.Fprintf(&w.out, "  and %d more\n", len(p.Changes)-n)
				break
			}
			line := string(metadata.Encode([]metadata.Change{c}))
			line = strings.TrimSuffix(strings.TrimPrefix(line, `{"v":1,"changes":[`), "]}")
			line = strings.NewReplacer(`"`, "", "AAAAAAAAAAAAAAAAAAAA", "~").Replace(line)
			fmt.Fprintf(&w.out, "  %s\n", line)
		}
	}
	for _, a := range fx.Answers {
		fmt.Fprintf(&w.out, "answer %d: %s\n", a.ID, describe(a.Response))
	}
	for _, n := range fx.Notices {
		fmt.Fprintf(&w.out, "notice %T %+v\n", n, n)
	}
	return fx
}

// describe prints the error of a response, or its items.
func describe(response kmsg.Response) string {
	v := reflect.ValueOf(response).Elem()
	if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
		return describeItem(v)
	}
	var items []string
	describeItems(&items, "", v)
	if len(items) > 0 {
		return strings.Join(items, "; ")
	}
	return describeItem(v)
}

// describeItems appends a text for each item with an error code, at any depth.
func describeItems(items *[]string, topic string, v reflect.Value) {
	for i := range v.NumField() {
		list := v.Field(i)
		if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		for n := range list.Len() {
			item := list.Index(n)
			if item.FieldByName("ErrorCode").IsValid() {
				*items = append(*items, topic+describeItem(item))
			} else if name := item.FieldByName("Topic").String(); name != "" {
				describeItems(items, name+"-", item)
			} else { // AlterPartition names topics by their ids
				describeItems(items, "", item)
			}
		}
	}
}

// describeItem prints the name of an item, its error, and its other fields.
func describeItem(v reflect.Value) string {
	name := ""
	result := "ok"
	message := ""
	more := ""
	for i := range v.NumField() {
		f := reflect.Indirect(v.Field(i))
		switch field := v.Type().Field(i).Name; field {
		case "Topic", "ResourceName", "Partition":
			name = "by id"
			if f.IsValid() {
				name = fmt.Sprint(f.Interface())
			}
		case "ErrorCode":
			if err := kerr.TypedErrorForCode(int16(f.Int())); err != nil {
				result = err.Message
			}
		case "ErrorMessage":
			if f.IsValid() {
				message = fmt.Sprintf(" (%s)", f)
			}
		case "Version", "ThrottleMillis", "UnknownTags", "TopicID", "Configs", "ConfigErrorCode", "ResourceType", "Topics", "Results", "LeaderRecoveryState", "AllowReplicationFactorChange":
		default:
			if f.IsValid() {
				more += fmt.Sprintf(" %s=%v", field, f.Interface())
			}
		}
	}
	if result != "ok" {
		more = ""
	}
	return strings.TrimSpace(name + " " + result + message + more)
}

// commit commits n proposals as one entry.
func (w *world) commit(n int) {
	var last uint64
	for _, p := range w.queue[:n] {
		image, _, err := w.committed.Apply(w.offset+1, 1, p.Changes)
		if err != nil {
			w.t.Fatal(err)
		}
		w.committed = image
		last = p.ID
	}
	w.offset++
	w.queue = w.queue[n:]
	w.step(Committed{Proposal: last, Image: w.committed})
}

func number(d *datadriven.TestData, key string, otherwise int) int {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			n, err := strconv.Atoi(a.Vals[0])
			if err != nil {
				panic(err)
			}
			return n
		}
	}
	return otherwise
}

func word(d *datadriven.TestData, key string) string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals[0]
		}
	}
	return ""
}

// alterPartition reads lines like "t 0 1,2": topic, partition and in-sync replicas.
// "leader-epoch=N", "partition-epoch=N" and "broker-epoch=N" (of the replicas) can follow. By
// default the epochs are those of the committed image.
func (w *world) alterPartition(d *datadriven.TestData, id uint64, broker int32) {
	e := &kmsg.AlterPartitionRequest{BrokerID: broker, BrokerEpoch: -2}
	if b, ok := w.committed.Broker(broker); ok {
		e.BrokerEpoch = b.Epoch
	}
	e.BrokerEpoch = int64(number(d, "epoch", int(e.BrokerEpoch)))
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		t := kmsg.NewAlterPartitionRequestTopic()
		p := kmsg.NewAlterPartitionRequestTopicPartition()
		n, _ := strconv.Atoi(words[1])
		p.Partition = int32(n)
		topic, ok := w.committed.Topic(words[0])
		if ok {
			t.TopicID = topic.ID
			if n < len(topic.Partitions) {
				p.LeaderEpoch = topic.Partitions[n].LeaderEpoch
				p.PartitionEpoch = topic.Partitions[n].PartitionEpoch
			}
		}
		memberEpoch := int64(-2)
		for _, word := range words[3:] {
			key, value, _ := strings.Cut(word, "=")
			n, _ := strconv.Atoi(value)
			switch key {
			case "leader-epoch":
				p.LeaderEpoch = int32(n)
			case "partition-epoch":
				p.PartitionEpoch = int32(n)
			case "broker-epoch":
				memberEpoch = int64(n)
			}
		}
		for _, id := range metadata.SplitList(strings.TrimPrefix(words[2], "-")) { // "-" is an empty list
			n, _ := strconv.Atoi(id)
			m := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			m.BrokerID = int32(n)
			if b, ok := w.committed.Broker(m.BrokerID); ok {
				m.BrokerEpoch = b.Epoch
			}
			if memberEpoch > -2 {
				m.BrokerEpoch = memberEpoch
			}
			p.NewEpochISR = append(p.NewEpochISR, m)
		}
		t.Partitions = append(t.Partitions, p)
		e.Topics = append(e.Topics, t)
	}
	w.ask(id, e)
}

// heartbeat reads reports of logs, in lines like "t 0 3 100": topic, partition, last epoch and end. "doubtful",
// "damaged" and "stale" (of the leader epoch before) can follow.
func (w *world) heartbeat(d *datadriven.TestData, id uint64, broker int32) {
	e := &kmsg.BrokerHeartbeatRequest{BrokerID: broker, BrokerEpoch: int64(number(d, "epoch", 0)),
		CurrentMetadataOffset: int64(number(d, "offset", int(w.offset))), WantFence: d.HasArg("fence"), WantShutdown: d.HasArg("shutdown")}
	var reports []LogReport
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		topic, _ := w.committed.Topic(words[0])
		p := &topic.Partitions[ids(words[1])[0]]
		r := LogReport{Topic: topic.ID, Partition: p.ID, LeaderEpoch: p.LeaderEpoch, LastEpoch: ids(words[2])[0], End: int64(ids(words[3])[0]),
			Doubtful: slices.Contains(words, "doubtful"), Damaged: slices.Contains(words, "damaged")}
		if slices.Contains(words, "stale") {
			r.LeaderEpoch--
		}
		reports = append(reports, r)
	}
	SetLogReports(e, reports)
	SetDiskUsage(e, DiskUsage{Free: 1 << 30})
	w.ask(id, e)
}

// elect reads lines like "t 0,1": a topic and its partitions. Without a line, all partitions are
// elected.
func (w *world) elect(d *datadriven.TestData, id uint64) {
	e := &kmsg.ElectLeadersRequest{}
	if d.HasArg("unclean") {
		e.ElectionType = 1
	}
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		e.Topics = append(e.Topics, kmsg.ElectLeadersRequestTopic{Topic: words[0], Partitions: ids(words[1])})
	}
	w.ask(id, e)
}

// reassign reads lines like "topic partition replicas" or "topic partition cancel".
func (w *world) reassign(d *datadriven.TestData, id uint64) {
	e := &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: !d.HasArg("same-factor")}
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		p := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: ids(words[1])[0]}
		if words[2] != "cancel" {
			p.Replicas = ids(words[2])
		}
		e.Topics = append(e.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: words[0],
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p}})
	}
	w.ask(id, e)
}

func ids(list string) []int32 {
	var all []int32
	for id := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(id)
		if err != nil {
			panic(err)
		}
		all = append(all, int32(n))
	}
	return all
}

// TestScripts runs the scripts in testdata. The input of a request has a line for each item,
// usually a topic followed by key=value words.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		w := newWorld(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			w.out.Reset()
			w.command(d)
			return w.out.String()
		})
	})
}

func (w *world) command(d *datadriven.TestData) {
	id := uint64(number(d, "id", 1))
	broker := int32(number(d, "broker", 1))
	switch d.Cmd {
	case "lead":
		w.step(BecameLeader{Epoch: int32(number(d, "epoch", 1)), Image: w.committed, ClusterID: w.uuid()})
	case "resign":
		w.queue = nil
		w.step(Resigned{})
	case "restart":
		w.restart()
	case "spread":
		w.spread = Spread{Check: time.Minute, Percent: int32(number(d, "percent", 10))}
		w.restart()
	case "imbalance":
		w.imbalance = Imbalance{Check: time.Minute, Percent: int32(number(d, "percent", 10))}
		w.restart()
	case "commit":
		w.commit(number(d, "n", len(w.queue)))
	case "fail":
		w.queue = nil
		w.step(Failed{Image: w.committed})
	case "after":
		w.now = w.now.Add(time.Duration(number(d, "ms", 0)) * time.Millisecond)
		w.step(Tick{})
	case "deadline":
		fmt.Fprintf(&w.out, "in %v\n", w.c.NextDeadline().Sub(w.now))
	case "register":
		r := RegistrationRequest(&metadata.Broker{ID: broker, Incarnation: metadata.UUID{byte(number(d, "incarnation", 1))},
			Directory: metadata.UUID{byte(number(d, "directory", 0))}, Rack: word(d, "rack")})
		r.PreviousBrokerEpoch = int64(number(d, "previous", -1))
		w.ask(id, r)
	case "heartbeat":
		w.heartbeat(d, id, broker)
	case "gone":
		w.step(BrokerGone{Broker: broker, BrokerEpoch: int64(number(d, "epoch", 0)), Since: w.now.Add(-time.Duration(number(d, "since-ms", 0)) * time.Millisecond)})
	case "unregister":
		w.ask(id, &kmsg.UnregisterBrokerRequest{BrokerID: broker})
	case "elect":
		w.elect(d, id)
	case "reassign":
		w.reassign(d, id)
	case "features":
		e := &kmsg.UpdateFeaturesRequest{ValidateOnly: d.HasArg("validate")}
		for line := range strings.Lines(d.Input) {
			words := strings.Fields(line)
			level, _ := strconv.Atoi(words[1])
			kind, _ := strconv.Atoi(words[2])
			e.FeatureUpdates = append(e.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: words[0], MaxVersionLevel: int16(level), UpgradeType: int8(kind)})
		}
		w.ask(id, e)
	case "isr":
		w.alterPartition(d, id, broker)
	case "producer-ids":
		w.ask(id, &kmsg.AllocateProducerIDsRequest{BrokerID: broker, BrokerEpoch: int64(number(d, "epoch", 0))})
	case "create":
		e := &kmsg.CreateTopicsRequest{ValidateOnly: d.HasArg("validate")}
		for line := range strings.Lines(d.Input) {
			e.Topics = append(e.Topics, parseTopic(line))
		}
		w.ask(id, e)
	case "delete":
		e := &kmsg.DeleteTopicsRequest{}
		for line := range strings.Lines(d.Input) {
			t := kmsg.NewDeleteTopicsRequestTopic()
			name := strings.TrimSpace(line)
			if topic, ok := strings.CutPrefix(name, "id-of "); ok {
				found, _ := w.committed.Topic(topic)
				t.TopicID = found.ID
			} else if name == "unknown-id" {
				t.TopicID = [16]byte{99}
			} else {
				t.Topic = &name
			}
			e.Topics = append(e.Topics, t)
		}
		w.ask(id, e)
	case "grow":
		e := &kmsg.CreatePartitionsRequest{ValidateOnly: d.HasArg("validate")}
		for line := range strings.Lines(d.Input) {
			t := kmsg.NewCreatePartitionsRequestTopic()
			created := parseTopic(line)
			t.Topic = created.Topic
			t.Count = created.NumPartitions
			for _, a := range created.ReplicaAssignment {
				t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: a.Replicas})
			}
			e.Topics = append(e.Topics, t)
		}
		w.ask(id, e)
	case "alter", "replace":
		w.alter(d, id)
	default:
		w.t.Fatalf("%s: unknown command %s", d.Pos, d.Cmd)
	}
}

// alter reads lines with a resource, followed by "key=value", "-key" (delete), "key+=item" or
// "key-=item".
func (w *world) alter(d *datadriven.TestData, id uint64) {
	kind := kmsg.ConfigResourceTypeTopic
	if d.HasArg("of-broker") { // "all" stands for all brokers
		kind = kmsg.ConfigResourceTypeBroker
	}
	incremental := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: d.HasArg("validate")}
	whole := &kmsg.AlterConfigsRequest{}
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		resource := words[0]
		if kind == kmsg.ConfigResourceTypeBroker && resource == "all" {
			resource = ""
		}
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
		a := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			op := kmsg.IncrementalAlterConfigOpSet
			switch {
			case strings.HasPrefix(name, "-"):
				name, op = name[1:], kmsg.IncrementalAlterConfigOpDelete
			case strings.HasSuffix(name, "+"):
				name = name[:len(name)-1]
				op = kmsg.IncrementalAlterConfigOpAppend
			case strings.HasSuffix(name, "-"):
				name = name[:len(name)-1]
				op = kmsg.IncrementalAlterConfigOpSubtract
			}
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: op, Value: &value})
			a.Configs = append(a.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		incremental.Resources = append(incremental.Resources, r)
		whole.Resources = append(whole.Resources, a)
	}
	if d.Cmd == "alter" {
		w.ask(id, incremental)
	} else {
		w.ask(id, whole)
	}
}

// parseTopic reads lines like "name partitions=N replication=N assign=1,2/2,1 key=value".
func parseTopic(line string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.NumPartitions = -1
	t.ReplicationFactor = -1
	words := strings.Fields(line)
	t.Topic = strings.Trim(words[0], `"`)
	for _, word := range words[1:] {
		key, value, _ := strings.Cut(word, "=")
		n, _ := strconv.Atoi(value)
		switch key {
		case "partitions":
			t.NumPartitions = int32(n)
		case "replication":
			t.ReplicationFactor = int16(n)
		case "assign":
			for p, list := range strings.Split(value, "/") {
				a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p)}
				for id := range strings.SplitSeq(list, ",") {
					if n, err := strconv.Atoi(id); err == nil {
						a.Replicas = append(a.Replicas, int32(n))
					}
				}
				t.ReplicaAssignment = append(t.ReplicaAssignment, a)
			}
		default:
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
	}
	return t
}
