package assign

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// version is the first byte of every message. Messages of other versions are refused.
const version = 10

// The group protocol's name consists of the assignor's name and the message version.
const (
	ProtocolPrefix = "leat-sticky-"
	Protocol       = ProtocolPrefix + string('0'+version/10) + string('0'+version%10)
)

// ErrMessage is wrapped by all decoding errors.
var ErrMessage = errors.New("assign: message is not valid")

// AppendMember appends a member's JoinGroup metadata to dst. The member's ID isn't included.
func AppendMember(dst []byte, m Member) []byte {
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(max(1, m.Capacity)))
	dst = binary.AppendUvarint(dst, m.Asked)
	dst = appendList(dst, m.Owned, appendTask)
	dst = appendList(dst, m.Standbys, appendTask)
	dst = appendList(dst, m.Restored, func(dst []byte, r Restored) []byte {
		dst = appendTask(dst, r.Task)
		return binary.AppendUvarint(dst, r.Offset)
	})
	dst = appendAddress(dst, m.Program)
	dst = binary.AppendUvarint(dst, uint64(m.Status))
	dst = appendFlag(dst, m.IsDraining)
	dst = appendList(dst, m.Outline, appendSubTopology)
	dst = appendAddress(appendAddress(dst, m.Version.Build), m.Version.Plan)
	return appendEndpoint(appendAddress(appendAddress(dst, m.Address), m.Process), m.Liveness)
}

// DecodeMember reads what AppendMember wrote.
func DecodeMember(b []byte) (Member, error) {
	d := decoder{b: b}
	d.version()
	var m Member
	m.Capacity = int(d.uvarint(math.MaxInt16))
	m.Asked = d.uvarint(math.MaxUint64)
	m.Owned = d.list(d.task)
	m.Standbys = d.list(d.task)
	m.Restored = d.list(func() Restored { return Restored{Task: d.task(), Offset: d.uvarint(math.MaxUint64)} })
	m.Program = d.address()
	m.Status = transition.Status(d.uvarint(uint64(transition.Stopping)))
	m.IsDraining = d.flag()
	m.Outline = d.list(d.subTopology)
	if m.Outline.taskCount() > maxTasks {
		d.fail("a program has more than %d tasks", maxTasks)
	}
	m.Version = Version{d.address(), d.address()}
	m.Address = d.address()
	m.Process = d.address()
	m.Liveness = d.endpoint()
	return m, d.done()
}

// Told is the assignment message that the group leader sends to a member. Its size must not depend on the size of
// the group, because the coordinator stores all members' messages in one record.
type Told struct {
	// Program is the recipient's program, to which the task IDs refer.
	Program string
	Census  transition.Census
	// CopyOf is the member's process ID if it is a duplicate and must be replaced, and otherwise "". See [Copies].
	CopyOf string
	// GivesUp is set if the member must release some tasks and then rejoin. A process that replaces a static member
	// inherits this message, so it must rejoin too.
	GivesUp  bool
	Tasks    []plan.TaskID
	Standbys []Standby
	// Peers lists the members that the recipient should watch.
	Peers []Peer
}

// AppendTold appends an encoded assignment to dst.
func AppendTold(dst []byte, told Told) []byte {
	dst = appendAddress(append(dst, version), told.CopyOf)
	dst = appendCensus(appendAddress(dst, told.Program), told.Census)
	dst = appendList(appendFlag(dst, told.GivesUp), told.Tasks, appendTask)
	dst = appendList(dst, told.Standbys, func(dst []byte, s Standby) []byte { return appendFlag(appendTask(dst, s.Task), s.WarmUp) })
	return appendList(dst, told.Peers, func(dst []byte, p Peer) []byte {
		dst = appendAddress(appendAddress(dst, p.Member), p.Process)
		return appendEndpoint(binary.AppendUvarint(dst, uint64(p.Workers)), p.Liveness)
	})
}

// DecodeTold decodes the output of AppendTold. Empty input decodes as an empty assignment.
func DecodeTold(b []byte) (Told, error) {
	var told Told
	if len(b) == 0 {
		return told, nil
	}
	d := decoder{b: b}
	d.version()
	told.CopyOf = d.address()
	told.Program = d.address()
	told.Census = d.census()
	told.GivesUp = d.flag()
	told.Tasks = d.list(d.task)
	told.Standbys = d.list(func() Standby { return Standby{Task: d.task(), WarmUp: d.flag()} })
	told.Peers = d.list(func() Peer {
		return Peer{Member: d.address(), Process: d.address(), Workers: int(d.uvarint(math.MaxInt16)), Liveness: d.endpoint()}
	})
	return told, d.done()
}

func appendCensus(dst []byte, c transition.Census) []byte {
	dst = binary.AppendUvarint(dst, uint64(c.Revision))
	for _, text := range []string{c.Program, string(c.Phase), c.Successor} {
		dst = appendAddress(dst, text)
	}
	for _, count := range []int{c.Serving, c.Staying, c.Prepared} {
		dst = binary.AppendUvarint(dst, uint64(count))
	}
	for _, set := range []bool{c.AllowsTasks, c.IsDraining, c.IsIdle, c.IsRehearsal} {
		dst = appendFlag(dst, set)
	}
	return dst
}

func (d *decoder) census() transition.Census {
	return transition.Census{
		Revision: int64(d.uvarint(math.MaxInt64)),
		Program:  d.address(), Phase: transition.Phase(d.address()), Successor: d.address(),
		Serving: int(d.number()), Staying: int(d.number()), Prepared: int(d.number()),
		AllowsTasks: d.flag(), IsDraining: d.flag(), IsIdle: d.flag(), IsRehearsal: d.flag(),
	}
}

func appendSubTopology(dst []byte, sub SubTopology) []byte {
	dst = binary.AppendUvarint(dst, uint64(sub.Tasks))
	dst = appendList(dst, sub.Sources, func(dst []byte, s Source) []byte {
		return binary.AppendUvarint(appendAddress(dst, s.Topic), uint64(s.Partitions))
	})
	return appendList(dst, sub.Changelogs, appendAddress)
}

// maxTasks limits an outline, because the leader allocates memory for each of its tasks.
const maxTasks = 1 << 20

func (d *decoder) subTopology() SubTopology {
	source := func() Source { return Source{Topic: d.address(), Partitions: d.number()} }
	return SubTopology{Tasks: d.number(), Sources: d.list(source), Changelogs: d.list(d.address)}
}

func appendFlag(dst []byte, set bool) []byte { return append(dst, byte(varint.Bool(set))) }

func appendAddress(dst []byte, address string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(address)))
	return append(dst, address...)
}

func appendEndpoint(dst []byte, e Endpoint) []byte {
	return appendAddress(appendAddress(dst, e.Address), e.Token)
}

// appendList appends a list's length and its elements.
func appendList[T any](dst []byte, list []T, appendElement func([]byte, T) []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, element := range list {
		dst = appendElement(dst, element)
	}
	return dst
}

func appendTask(dst []byte, t plan.TaskID) []byte {
	dst = binary.AppendUvarint(dst, uint64(t.SubTopology))
	return binary.AppendUvarint(dst, uint64(t.Partition))
}

// decoder reads a message. After the first error, every read returns a zero value.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) fail(format string, arguments ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrMessage, fmt.Sprintf(format, arguments...))
	}
	d.b = nil
}

func (d *decoder) version() {
	if len(d.b) == 0 || d.b[0] != version {
		d.fail("version is not %d: all members of an app must run the same release", version)
		return
	}
	d.b = d.b[1:]
}

func (d *decoder) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || v > limit {
		d.fail("invalid number %d bytes before the end (the maximum is %d)", len(d.b), limit)
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) flag() bool { return d.uvarint(1) == 1 }

func (d *decoder) number() int32 { return int32(d.uvarint(math.MaxInt32)) }

func (d *decoder) task() plan.TaskID {
	return plan.TaskID{SubTopology: int(d.uvarint(math.MaxInt32)), Partition: int32(d.uvarint(math.MaxInt32))}
}

func (d *decoder) address() string {
	n := d.uvarint(min(MaxAddress, uint64(len(d.b))))
	if n > uint64(len(d.b)) {
		d.fail("a string needs %d bytes, but only %d remain", n, len(d.b))
		return ""
	}
	address := string(d.b[:n])
	d.b = d.b[n:]
	return address
}

func (d *decoder) endpoint() Endpoint { return Endpoint{Address: d.address(), Token: d.address()} }

// list reads what appendList wrote. Each element takes at least two bytes, so a length above half of the remaining
// bytes is an error.
func (d *decoder) list[T any](element func() T) (list []T) {
	for range d.uvarint(uint64(len(d.b) / 2)) {
		list = append(list, element())
	}
	return list
}

func (d *decoder) done() error {
	if d.err == nil && len(d.b) > 0 {
		d.fail("%d bytes are left over", len(d.b))
	}
	return d.err
}
