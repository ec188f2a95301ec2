package plan

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// CommitMetadata is what a task stores in the metadata field of each offset that it commits. The task gets it back when it
// starts at that offset.
type CommitMetadata struct {
	// StreamTime is the event time of the task in milliseconds since the Unix epoch, or -1 if it is not known.
	StreamTime int64
	// OrderLag is how many milliseconds the ordered inputs of the task are behind StreamTime, which its other inputs also move.
	OrderLag int64
	// Tie has the rank, the partition and the offset of the latest [Turn] at that time, and TiePath its path.
	Tie     [3]int64
	TiePath string
	// Commits is the number of the commit, counted over all runs of the task.
	Commits int64
	// Topic is the id of the topic of the offset, or zero if it is not known. The offset is invalid for a
	// topic with another id.
	Topic [16]byte
	// Calling is the wall time since which the oldest record before the offset waits for an asynchronous
	// call, or since which the task has worked off timers that are due. It is 0 if neither is the case.
	Calling int64
	// FedState is set by a reset for an input that it does not skip, because the deleted state came from it. The first commit removes it.
	FedState bool
	// Marks are those of [Context.Marks].
	Marks Marks
	// Reached is the watermark of the partition of a source with [Source.Follows], or 0.
	Reached int64
	// Seen is the greatest time that the task has seen in the partition of a source with [Source.Leads], also in records that wait, or 0.
	Seen int64
	// Holding names the stores of the task in which something waits, see [HoldingText].
	Holding string
	// Split is set for an input that got more partitions in a rescale.
	Split Split
	// Shift is added to the offsets of an input in its turns. After a move to another cluster, records have other offsets, but must
	// still come after those whose turns are in stores and repartition topics.
	Shift int64
	// Rewound is set for an input by a reset or a restore, and stays until its task has processed a record of that time or later. It is the
	// greatest event time for which the app has had results before, or 1 if that is not known. See [deploy.Manifest.Rewound].
	Rewound int64
	// Read is the offset up to which the task has read an input partition whose records wait to be sorted, or 0.
	Read int64
	// Promises are the watermarks of the topics that it writes.
	Promises Promises
	// Applied is the [Watermark.Text] of the watermark that the task has taken over from the writers of a repartition topic. Due is
	// [Holder.Due] of the task. Both are set only for such a topic.
	Applied string
	Due     int64
	// Deployed records how far the task has followed the deploys of its app.
	Deployed Deployed
	// Postponed and Wants are set only while the app drains, see progress.Snapshot.Horizon. The partition of an input has no unprocessed
	// record with a turn before Postponed. The task has a record that can run only when the inputs are processed up to Wants.
	Postponed, Wants int64
	// Graces is [SubTopology.Graces]. Promises, Applied and Due hold only for a program with the same one.
	Graces uint32
	// Input is how far event time has got in the partition, as the task encodes it. It has no colon.
	Input string
	// Changelogs is set for one of the offsets of each commit, if the task has state.
	Changelogs ChangelogEnds
	// Provenance is added by the process that commits.
	Provenance Provenance
}

// As text, the metadata is "leat2:<stream time>:<number of the commit>:<topic id, base64url>". The id is
// missing on brokers without topic ids. ":lag=<time>", ":tie=<numbers>.<path>", ":calling=<time>", ":marks=<times>", ":reached=<time>",
// ":seen=<time>", ":holding=<text>", ":split=<numbers>", ":shift=<number>", ":rewound=<time>", ":read=<offset>", ":promises=<text>", ":applied=<text>",
// ":due=<time>", ":deployed=<text>", ":drain=<times>", ":graces=<number, base 36>", ":input=<text>", ":changelogs=<base64url>" and ":from=<numbers>" can follow.
const (
	metadataPrefix  = "leat2:"
	lagField        = ":lag="
	tieField        = ":tie="
	fedStateField   = ":fed-state"
	callingField    = ":calling="
	marksField      = ":marks="
	reachedField    = ":reached="
	seenField       = ":seen="
	holdingField    = ":holding="
	splitField      = ":split="
	shiftField      = ":shift="
	rewoundField    = ":rewound="
	readField       = ":read="
	promisesField   = ":promises="
	appliedField    = ":applied="
	dueField        = ":due="
	deployedField   = ":deployed="
	drainField      = ":drain="
	gracesField     = ":graces="
	inputField      = ":input="
	changelogsField = ":changelogs="
)

// String returns the metadata as it is committed.
func (n CommitMetadata) String() string {
	id := ""
	if n.Topic != ([16]byte{}) {
		id = base64.RawURLEncoding.EncodeToString(n.Topic[:])
	}
	text := fmt.Sprintf("%s%d:%d:%s", metadataPrefix, n.StreamTime, n.Commits, id)
	if n.OrderLag != 0 {
		text += lagField + strconv.FormatInt(n.OrderLag, 10)
	}
	if n.Tie != [3]int64{} || n.TiePath != "" {
		text += fmt.Sprintf("%s%d,%d,%d", tieField, n.Tie[0], n.Tie[1], n.Tie[2])
	}
	if n.TiePath != "" {
		text += "." + base64.RawURLEncoding.EncodeToString([]byte(n.TiePath))
	}
	if n.FedState {
		text += fedStateField
	}
	if n.Calling != 0 {
		text += callingField + strconv.FormatInt(n.Calling, 10)
	}
	if n.Marks != "" {
		text += marksField + string(n.Marks)
	}
	if n.Reached != 0 {
		text += reachedField + strconv.FormatInt(n.Reached, 10)
	}
	if n.Seen != 0 {
		text += seenField + strconv.FormatInt(n.Seen, 10)
	}
	if n.Holding != "" {
		text += holdingField + n.Holding
	}
	if n.Split != (Split{}) {
		text += splitField + n.Split.text()
	}
	if n.Shift != 0 {
		text += shiftField + strconv.FormatInt(n.Shift, 10)
	}
	if n.Rewound != 0 {
		text += rewoundField + strconv.FormatInt(n.Rewound, 10)
	}
	if n.Read != 0 {
		text += readField + strconv.FormatInt(n.Read, 10)
	}
	if n.Promises != "" {
		text += promisesField + string(n.Promises)
	}
	if n.Applied != "" {
		text += appliedField + n.Applied
	}
	if n.Due != 0 {
		text += dueField + strconv.FormatInt(n.Due, 10)
	}
	if n.Deployed != (Deployed{}) {
		text += deployedField + n.Deployed.text()
	}
	if n.Postponed != 0 || n.Wants != 0 {
		text += fmt.Sprintf("%s%d,%d", drainField, n.Postponed, n.Wants)
	}
	if n.Graces != 0 {
		text += gracesField + strconv.FormatUint(uint64(n.Graces), 36)
	}
	if n.Input != "" {
		text += inputField + n.Input
	}
	return n.Provenance.AddTo(n.Changelogs.AddTo(text))
}

// ParseCommitMetadata reads the metadata of a committed offset. If another program has committed it, only
// StreamTime is set, to -1.
func ParseCommitMetadata(s string) CommitMetadata {
	unknown := CommitMetadata{StreamTime: -1}
	if !IsCommitMetadata(s) {
		return unknown
	}
	var n CommitMetadata
	s, provenance, _ := strings.Cut(s, provenanceField)
	n.Provenance = parseProvenance(provenance)
	s, changelogs, _ := strings.Cut(s, changelogsField)
	n.Changelogs = parseChangelogEnds(changelogs)
	s, n.Input, _ = strings.Cut(s, inputField)
	s, graces, _ := strings.Cut(s, gracesField)
	sum, _ := strconv.ParseUint(graces, 36, 32)
	n.Graces = uint32(sum)
	s, drain, _ := strings.Cut(s, drainField)
	if postponed, wants, found := strings.Cut(drain, ","); found {
		n.Postponed, _ = strconv.ParseInt(postponed, 10, 64)
		n.Wants, _ = strconv.ParseInt(wants, 10, 64)
	}
	s, deployed, found := strings.Cut(s, deployedField)
	if found {
		n.Deployed = parseDeployed(deployed)
	}
	s, due, _ := strings.Cut(s, dueField)
	n.Due, _ = strconv.ParseInt(due, 10, 64)
	s, n.Applied, _ = strings.Cut(s, appliedField)
	s, promises, _ := strings.Cut(s, promisesField)
	n.Promises = Promises(promises)
	s, read, _ := strings.Cut(s, readField)
	n.Read, _ = strconv.ParseInt(read, 10, 64)
	s, rewound, _ := strings.Cut(s, rewoundField)
	n.Rewound, _ = strconv.ParseInt(rewound, 10, 64)
	s, shift, _ := strings.Cut(s, shiftField)
	n.Shift, _ = strconv.ParseInt(shift, 10, 64)
	s, split, _ := strings.Cut(s, splitField)
	n.Split = parseSplit(split)
	s, n.Holding, _ = strings.Cut(s, holdingField)
	s, seen, _ := strings.Cut(s, seenField)
	n.Seen, _ = strconv.ParseInt(seen, 10, 64)
	s, reached, _ := strings.Cut(s, reachedField)
	n.Reached, _ = strconv.ParseInt(reached, 10, 64)
	s, marks, _ := strings.Cut(s, marksField)
	n.Marks = Marks(marks)
	s, calling, _ := strings.Cut(s[len(metadataPrefix):], callingField)
	n.Calling, _ = strconv.ParseInt(calling, 10, 64)
	s, n.FedState = strings.CutSuffix(s, fedStateField)
	s, tie, _ := strings.Cut(s, tieField)
	tie, encodedPath, _ := strings.Cut(tie, ".")
	path, _ := base64.RawURLEncoding.DecodeString(encodedPath)
	n.TiePath = string(path)
	for i, number := range strings.SplitN(tie, ",", len(n.Tie)) {
		n.Tie[i], _ = strconv.ParseInt(number, 10, 64)
	}
	s, lag, _ := strings.Cut(s, lagField)
	n.OrderLag, _ = strconv.ParseInt(lag, 10, 64)
	fields := strings.Split(s, ":")
	var err error
	if n.StreamTime, err = strconv.ParseInt(fields[0], 10, 64); err != nil {
		return unknown
	}
	if len(fields) == 3 {
		n.Commits, _ = strconv.ParseInt(fields[1], 10, 64)
		if id, err := base64.RawURLEncoding.DecodeString(fields[2]); err == nil && len(id) == len(n.Topic) {
			n.Topic = [16]byte(id)
		}
	}
	return n
}

// IsCommitMetadata reports whether a stream app has written the metadata of a committed offset.
func IsCommitMetadata(s string) bool { return strings.HasPrefix(s, metadataPrefix) }

// Marks is a list of times, separated by commas.
type Marks string

// MarksOf returns the text for times.
func MarksOf(times []int64) Marks {
	var b []byte
	for _, time := range times {
		b = append(strconv.AppendInt(b, time, 10), ',')
	}
	return Marks(strings.TrimSuffix(string(b), ","))
}

// Raise returns times with each element raised to the mark at its place, and with the further marks appended.
func (m Marks) Raise(times []int64) []int64 {
	for i, text := range strings.Split(string(m), ",") {
		time, err := strconv.ParseInt(text, 10, 64)
		switch {
		case err != nil:
			return times
		case i < len(times):
			times[i] = max(times[i], time)
		default:
			times = append(times, time)
		}
	}
	return times
}
