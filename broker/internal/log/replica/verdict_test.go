package replica

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A leader that may have been replaced gives no final answers, because its successor may have records that it lacks.
func TestLeaderInDoubtSendsClientsToAskWhoLeads(t *testing.T) {
	current := true
	w := newWorld(t, vfs.NewMem(), nil, func(c *Config) { c.Current = func() bool { return current } })
	defer w.close()
	w.create("shared", 1)
	w.apply(&metadata.TopicChange{Name: "own", ID: topicID("own")}, &metadata.PartitionChange{Topic: topicID("own"), Partition: metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
	sequence := func(name string, number int32) string {
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(7, 0, number)
		b.Append(1, nil, []byte("x"), nil)
		o := newOutcomes()
		w.replica(name, 0).Append(b.Build(nil), 1, time.Time{}, 0, o)
		<-o.wait
		return o.get(0)
	}
	read := func(name string) *kerr.Error {
		return w.replica(name, 0).Read(partition.ReadRequest{Offset: 10, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}).Err
	}
	for _, topic := range []string{"shared", "own"} {
		if got := sequence(topic, 0); got != "0 ok" {
			t.Fatal(got)
		}
	}
	for _, c := range []struct {
		topic   string
		current bool
		append  *kerr.Error
		read    *kerr.Error
	}{
		{"shared", true, kerr.OutOfOrderSequenceNumber, kerr.OffsetOutOfRange},
		{"shared", false, kerr.NotLeaderForPartition, kerr.NotLeaderForPartition},
		{"own", false, kerr.OutOfOrderSequenceNumber, kerr.OffsetOutOfRange},
	} {
		current = c.current
		if got, want := sequence(c.topic, 5), "-1 "+code(c.append); got != want {
			t.Errorf("%s, current %v: a sequence number that does not follow: %s, want %s", c.topic, c.current, got, want)
		}
		if got := read(c.topic); got != c.read {
			t.Errorf("%s, current %v: an offset beyond the end: %v, want %v", c.topic, c.current, got, c.read)
		}
	}
	current = false
	if got := w.append("shared", 0, "a"); got != "1 ok" {
		t.Errorf("appending goes on: %s", got)
	}
}

// A leader with a full disk resigned while the disk of its metadata hung. Its heartbeats went on, so it still answered as the coordinator
// of a group, and said that an offset was not committed which its successor had acknowledged.
func TestLeaderThatResignsIsNotCurrent(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, func(c *Config) { c.Current = func() bool { return true } })
	defer w.close()
	w.create("shared", 1)
	r := w.replica("shared", 0)
	if !r.Current() {
		t.Error("a leader without a proposal is not current")
	}
	r.mu.Lock()
	r.core.proposeISR(members([]int32{2}), new(Effects))
	r.mu.Unlock()
	if r.Current() {
		t.Error("it is current, although the controller may have chosen another leader")
	}
	w.apply(led("shared", 0, 1, 1, 1))
	if !r.Current() {
		t.Error("it is not current after it was elected again")
	}
}
