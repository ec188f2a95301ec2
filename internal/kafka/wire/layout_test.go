package wire

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// stateValue is the common interface of the values of state records in kmsg.
type stateValue interface {
	AppendTo([]byte) []byte
	ReadFrom([]byte) error
}

// stateValues have a value in each field.
var stateValues = []struct {
	layout *Layout
	value  func(version int16) stateValue
}{
	{OffsetCommitValue, func(version int16) stateValue {
		v := kmsg.NewOffsetCommitValue()
		v.Version = version
		v.Offset = 1
		v.LeaderEpoch = 2
		v.Metadata = "m"
		v.CommitTimestamp = 3
		v.ExpireTimestamp = 4
		v.TopicID = [16]byte{1}
		return &v
	}},
	{GroupMetadataValue, func(version int16) stateValue {
		v := kmsg.NewGroupMetadataValue()
		name := "a"
		v.Version = version
		v.ProtocolType = "consumer"
		v.Generation = 1
		v.Protocol = &name
		v.Leader = &name
		v.CurrentStateTimestamp = 2
		m := kmsg.NewGroupMetadataValueMember()
		m.MemberID = "m"
		m.InstanceID = &name
		m.ClientID = "c"
		m.ClientHost = "h"
		m.Subscription = []byte{1}
		m.Assignment = []byte{2, 3}
		v.Members = append(v.Members, m, kmsg.NewGroupMetadataValueMember())
		return &v
	}},
	{TxnMetadataValue, func(version int16) stateValue {
		v := kmsg.NewTxnMetadataValue()
		v.Version = version
		v.ProducerID = 1
		v.ProducerEpoch = 2
		v.NextProducerID = 3
		v.State = 4
		v.Topics = []kmsg.TxnMetadataValueTopic{{Topic: "t", Partitions: []int32{1, 2}}, {}}
		return &v
	}},
}

// TestLayoutsMatchKmsg checks that layouts accept what kmsg encodes, and nothing shorter.
func TestLayoutsMatchKmsg(t *testing.T) {
	for _, s := range stateValues {
		for version := range s.layout.last + 1 {
			b := s.value(version).AppendTo(nil)
			if err := s.layout.Check(b); err != nil {
				t.Errorf("%T version %d: %v", s.value(0), version, err)
			}
			for n := range b {
				if err := s.layout.Check(b[:n]); !errors.Is(err, ErrMalformed) {
					t.Errorf("%T version %d, %d of %d bytes: %v", s.value(0), version, n, len(b), err)
				}
			}
		}
		b := s.value(s.layout.last + 1).AppendTo(nil)
		if err := s.layout.Check(b); !errors.Is(err, ErrUnsupportedVersion) {
			t.Errorf("%T of a later version: %v", s.value(0), err)
		}
	}
}

// TestLayoutsAllowWhatALogTakes checks that every value that fits into a log can be read again.
func TestLayoutsAllowWhatALogTakes(t *testing.T) {
	slow.Extra(t)
	v := kmsg.NewTxnMetadataValue()
	v.Version = 1
	for i := range 200_000 {
		v.Topics = append(v.Topics, kmsg.TxnMetadataValueTopic{Topic: fmt.Sprint(i), Partitions: []int32{0}})
	}
	if err := TxnMetadataValue.Check(v.AppendTo(nil)); err != nil {
		t.Error(err)
	}
}

// FuzzLayouts checks that kmsg reads every value that a layout accepts, or refuses it at once.
func FuzzLayouts(f *testing.F) {
	for i, s := range stateValues {
		for version := range s.layout.last + 1 {
			f.Add(uint8(i), s.value(version).AppendTo(nil))
		}
	}
	f.Fuzz(func(t *testing.T, which uint8, b []byte) {
		s := stateValues[int(which)%len(stateValues)]
		if s.layout.Check(b) == nil {
			_ = s.value(0).ReadFrom(b)
		}
	})
}
