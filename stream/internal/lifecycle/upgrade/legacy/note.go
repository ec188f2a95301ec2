package legacy

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// A Note is a task's checkpoint from before 0.1, when it was text:
//
//	leat1:STREAM_TIME
//	leat2:STREAM_TIME:COMMITS:TOPIC_ID:NAME=VALUE:NAME=VALUE...
type Note struct {
	// Common has all fields except those of "input", whose meaning depends on the release and on the kind of topic.
	Common checkpoint.Checkpoint
	// input and path are the two parts of the field "input". readsAhead is set if there is a field "read".
	input      []int64
	path       string
	readsAhead bool
}

// IsNote reports whether an offset's metadata claims to be a [Note].
func IsNote(metadata string) bool {
	return strings.HasPrefix(metadata, "leat1:") || strings.HasPrefix(metadata, "leat2:")
}

// ParseNote decodes metadata for which [IsNote] is true. Its errors wrap [checkpoint.ErrDamaged].
func ParseNote(metadata string) (Note, error) {
	parts := strings.Split(metadata, ":")[1:]
	var n Note
	var p parser
	task := &n.Common.Task
	task.StreamTime = p.number(parts[0], 10)
	task.LatestTurn.Time = task.StreamTime
	if len(parts) == 1 {
		task.Commits = 1 // leat1 didn't count them, and 0 would mean that the app was reset
		return n, p.result()
	}
	if len(parts) < 3 {
		return n, fmt.Errorf("%w: it is truncated", checkpoint.ErrDamaged)
	}
	task.Commits = p.number(parts[1], 10)
	if id := p.bytes(parts[2]); len(id) > 0 {
		p.require(len(id) == len(n.Common.TopicID))
		copy(n.Common.TopicID[:], id)
	}
	for _, field := range parts[3:] {
		name, value, _ := strings.Cut(field, "=")
		n.setField(&p, name, value)
	}
	return n, p.result()
}

func (n *Note) setField(p *parser, name, value string) {
	c := &n.Common
	switch name {
	case "lag":
		c.Task.LatestTurn.Time -= p.number(value, 10)
	case "tie":
		numbers, path, _ := strings.Cut(value, ".")
		tie := p.list(numbers, 3)
		c.Task.LatestTurn = turn(c.Task.LatestTurn.Time, p.number(tie[0], 10), p.number(tie[1], 10), p.number(tie[2], 10), string(p.bytes(path)))
	case "marks":
		for mark := range strings.SplitSeq(value, ",") {
			c.Task.Marks = append(c.Task.Marks, p.number(mark, 10))
		}
	case "rewound":
		c.Task.Rewound = p.number(value, 10)
	case "promises":
		c.Task.Promises = p.promises(value)
	case "graces":
		c.Task.Graces = uint32(p.number(value, 36))
	case "calling":
		c.Work.CallingSince = p.number(value, 10)
	case "holding":
		for sum := range strings.SplitSeq(value, ",") {
			c.Work.Holding = c.Work.Holding.Union(checkpoint.NameSet{checkpoint.NameSum(p.number(sum, 16))})
		}
	case "deployed":
		d := p.list(value, 4) // the second number served a rule that is gone
		c.Work.Deployed = checkpoint.Deployed{Backfilled: p.number(d[0], 10), Table: uint32(p.number(d[2], 10)), Next: string(p.bytes(d[3]))}
	case "drain":
		times := p.list(value, 2)
		c.Input.Postponed = p.number(times[0], 10)
		c.Work.WantedHorizon = p.number(times[1], 10)
	case "fed-state":
		c.Reset.FedState = true
	case "changelogs":
		c.Changelogs = p.changelogEnds(value)
	case "from":
		c.Provenance = p.provenance(value)
	default:
		n.setInputField(p, name, value)
	}
}

func (n *Note) setInputField(p *parser, name, value string) {
	in := &n.Common.Input
	switch name {
	case "reached":
		in.Reached = p.number(value, 10)
	case "seen":
		in.Seen = p.number(value, 10)
	case "shift":
		in.Shift = p.number(value, 10)
	case "split":
		in.Split = p.split(value)
	case "applied":
		in.Writers = &checkpoint.Writers{Applied: p.watermark(value)}
	case "due":
		in.Writers = &checkpoint.Writers{Applied: in.Applied(), Due: p.number(value, 10)}
	case "read": // "input" repeats the offset
		n.readsAhead = true
	case "input":
		numbers, path, _ := strings.Cut(value, ".")
		n.input = p.varints(numbers)
		n.path = string(p.bytes(path))
	default:
		p.fail(fmt.Errorf("it has the unknown field %.20q", name))
	}
}

// The lengths of Note.input.
const (
	clockNumbers    = 3
	sorterNumbers   = 6
	unsortedNumbers = 16
)

// Checkpoint returns the note in today's form, given the offset that it was committed with. For a repartition topic of an app
// with manifest format 1, call [Note.RepartitionSorter] instead.
func (n Note) Checkpoint(offset int64) (checkpoint.Checkpoint, error) {
	c := n.Common
	switch v := n.input; {
	case len(v) == 0:
		// The first two releases kept no partition times. They judged records by their task's stream time, so the partition continues from
		// there. 656e61fb is the first with a provenance.
		if offset > 0 && c.Task.StreamTime != plan.NoTime && c.Provenance == (checkpoint.Provenance{}) {
			c.Input.Clock = clock([]int64{c.Task.StreamTime, plan.NoTime, 0})
		}
	case len(v) == clockNumbers:
		c.Input.Clock = clock(v)
	case len(v) == unsortedNumbers:
		const behind, idle = 1, 2
		c.Input.Clock = clock(v)
		c.Input.Unsorted = &checkpoint.Unsorted{
			Promise: v[3], DisorderMS: v[4], WriterBehind: v[5]&behind != 0, Idle: v[5]&idle != 0,
			Floor: v[6], ChangeAt: v[7], NextDisorderMS: v[8], OldestTime: v[15],
		}
		c.Input.Sorter = sorter(v[9], turn(v[10], v[11], v[12], v[13], n.path), v[14])
	case len(v) == sorterNumbers && n.readsAhead:
		c.Input.Sorter = sorter(v[0], turn(v[1], v[2], v[3], v[4], n.path), v[5])
	case len(v) >= sorterNumbers:
		c.Input.Sorter = n.RepartitionSorter()
	default:
		return checkpoint.Initial(), fmt.Errorf("%w: its input has %d numbers", checkpoint.ErrDamaged, len(v))
	}
	return c, nil
}

// RepartitionSorter returns the sorter in a note of 5b39a483 for a repartition topic, or nil. That release ended the list
// with a number for each upstream task, so the length alone doesn't tell what the numbers mean.
func (n Note) RepartitionSorter() *checkpoint.Sorter {
	v := n.input
	if len(v) < sorterNumbers {
		return nil
	}
	return sorter(v[1], turn(v[2], 0, v[3], v[4], ""), v[5])
}

func clock(v []int64) *checkpoint.Clock {
	return &checkpoint.Clock{Time: watermark.PartitionTime{Time: v[0], Jump: v[1]}, LoadedUntil: v[2]}
}

func turn(time, rank, partition, offset int64, path string) plan.Turn {
	return plan.Turn{Time: time, Rank: int32(rank), Partition: int32(partition), Offset: offset, Path: path}
}

// sorter returns nil if the task hadn't read past its offset. released and offset identify the last record that had left the sorter.
func sorter(readUntil int64, released plan.Turn, offset int64) *checkpoint.Sorter {
	switch {
	case readUntil <= 0:
		return nil
	case released.Time < plan.NoTime: // no record had left
		return &checkpoint.Sorter{ReadUntil: readUntil}
	}
	return &checkpoint.Sorter{ReadUntil: readUntil, Released: &checkpoint.SortKey{Turn: released, Offset: offset}}
}

// parser decodes the values in a note. It keeps the first error, and returns harmless values from then on.
type parser struct{ err error }

func (p *parser) fail(err error) {
	if p.err == nil {
		p.err = err
	}
}

func (p *parser) require(holds bool) {
	if !holds {
		p.fail(errors.New("one of its fields is malformed"))
	}
}

func (p *parser) result() error {
	if p.err != nil {
		return fmt.Errorf("%w: %.200s", checkpoint.ErrDamaged, p.err)
	}
	return nil
}

func (p *parser) number(text string, base int) int64 {
	n, err := strconv.ParseInt(text, base, 64)
	p.fail(err)
	return n
}

func (p *parser) bytes(text string) []byte {
	b, err := base64.RawURLEncoding.DecodeString(text)
	p.fail(err)
	return b
}

// list splits a text into exactly n items.
func (p *parser) list(text string, n int) []string {
	items := strings.Split(text, ",")
	p.require(len(items) == n)
	return append(items, make([]string, n)...)[:n]
}

func (p *parser) varints(text string) (numbers []int64) {
	for rest := p.bytes(text); len(rest) > 0 && p.err == nil; {
		n, size := binary.Varint(rest)
		p.require(size > 0)
		numbers = append(numbers, n)
		rest = rest[max(0, size):]
	}
	return numbers
}

// watermark decodes four times the time plus two flags, and optionally the distance to the due time.
func (p *parser) watermark(text string) plan.Watermark {
	const busy, expects = 1, 2
	v := p.varints(text)
	if len(v) == 0 {
		p.require(false)
		return plan.Watermark{}
	}
	w := plan.Watermark{Time: max(plan.NoTime, v[0]>>2), Busy: v[0]&busy != 0, Expects: v[0]&expects != 0}
	if len(v) > 1 {
		w.Due = max(0, w.Time+v[1])
	}
	return w
}

// promises decodes a list in which each watermark follows its topic's checksum.
func (p *parser) promises(text string) (promises checkpoint.Promises) {
	sumLength := base64.RawURLEncoding.EncodedLen(4)
	for item := range strings.SplitSeq(text, ",") {
		sum := p.bytes(item[:min(len(item), sumLength)])
		if len(sum) != 4 {
			p.require(false)
			return nil
		}
		promises = append(promises, checkpoint.Promise{Topic: nameSum(sum), Watermark: p.watermark(item[sumLength:])})
	}
	return promises
}

func (p *parser) changelogEnds(text string) (ends checkpoint.ChangelogEnds) {
	for rest := p.bytes(text); len(rest) > 0; {
		end, size := binary.Uvarint(rest[min(len(rest), 4):])
		if size <= 0 {
			p.require(false)
			return nil
		}
		ends = append(ends, checkpoint.ChangelogEnd{Log: nameSum(rest), End: int64(end)})
		rest = rest[4+size:]
	}
	return ends
}

func nameSum(b []byte) checkpoint.NameSum { return checkpoint.NameSum(binary.BigEndian.Uint32(b)) }

func (p *parser) split(text string) checkpoint.Split {
	v := p.list(text, 7)
	s := checkpoint.Split{
		From: int32(p.number(v[0], 10)), To: int32(p.number(v[1], 10)), Next: p.number(v[2], 10), End: p.number(v[3], 10),
		Time: p.number(v[4], 10), Jump: p.number(v[5], 10), Earlier: p.number(v[6], 10),
	}
	p.require(s.From > 0 && s.To >= s.From && s.To%s.From == 0)
	return s
}

// provenance decodes CLUSTER[@TIME][,OFFSET,TIMESTAMP,FINGERPRINT[,cut]], whose numbers are hexadecimal.
func (p *parser) provenance(text string) (from checkpoint.Provenance) {
	text, from.Cut = strings.CutSuffix(text, ",cut")
	head, witness, hasWitness := strings.Cut(text, ",")
	cluster, at, hasTime := strings.Cut(head, "@")
	from.Cluster = checkpoint.NameSum(p.number(cluster, 16))
	if hasTime {
		from.At = p.number(at, 16)
	}
	if hasWitness {
		v := p.list(witness, 3)
		fingerprint, err := strconv.ParseUint(v[2], 16, 64)
		p.fail(err)
		from.Last = checkpoint.Witness{Offset: p.number(v[0], 16), Timestamp: p.number(v[1], 16), Fingerprint: fingerprint}
	}
	return from
}
