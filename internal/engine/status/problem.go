package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/leatlog/leat/stream/report"
)

// Problem is declared where users can read it.
type Problem = report.Problem

// The severities of a [Problem].
const (
	Critical = "critical"
	Warning  = "warning"
)

// The kinds of a [Problem].
const (
	FailingTasks         = "failing-tasks"
	StuckTasks           = "stuck-tasks"
	StuckProcess         = "stuck-process"
	StuckInput           = "stuck-input"
	StuckCalls           = "stuck-calls"
	FallingBehind        = "falling-behind"
	StoppedOperator      = "stopped-operator"
	StoppedMatches       = "stopped-matches"
	FewerMatches         = "fewer-matches"
	MissingField         = "missing-field"
	RejectedCommands     = "rejected-commands"
	ExpiringTimeouts     = "expiring-timeouts"
	AppRestarts          = "app-restarts"
	LosingOperator       = "losing-operator"
	RecordsLackValue     = "records-without-value"
	ExpiredResults       = "expired-results"
	ImplausibleTime      = "implausible-time"
	StuckTime            = "stuck-time"
	MisplacedKeys        = "misplaced-keys"
	SplitKeys            = "split-keys"
	MissedDeletions      = "missed-deletions"
	RejectedCalls        = "rejected-calls"
	StoppedSource        = "stopped-source"
	FailingSource        = "failing-source"
	SourceWarning        = "source-warning"
	StuckSink            = "stuck-sink"
	PausedAfterFailures  = "paused-after-failures"
	FailingRecords       = "failing-records"
	ParkedMessages       = "parked-messages"
	FailingCalls         = "failing-calls"
	UnreadableBatch      = "unreadable-batch"
	MissingTopic         = "missing-topic"
	OutOfSpace           = "out-of-space"
	PausedTasks          = "paused-tasks"
	OtherVersion         = "other-version"
	LostRecords          = "lost-records"
	DeadLetters          = "dead-letters"
	UncountedDeadLetters = "uncounted-dead-letters"
	SkippedRecords       = "skipped-records"
	LateRecords          = "late-records"
	ClosedWindows        = "closed-windows"
	OutOfOrder           = "out-of-order"
	Disorder             = "disorder"
	RecordsLackKey       = "records-without-key"
	UnmatchedRecords     = "unmatched-records"
	EarlyLookups         = "early-lookups"
	LateSamples          = "late-samples"
	UnorderedSamples     = "unordered-samples"
	CollidingSamples     = "colliding-samples"
	DoubtfulRule         = "doubtful-rule"
	RefusedSamples       = "refused-samples"
	UnknownSeries        = "unknown-series"
	DelayedRollup        = "delayed-rollup"
	HotKeyProblem        = "hot-key"
)

// ProblemKind explains one kind of problem.
type ProblemKind struct {
	Kind, Severity string
	// Title can contain {subject}, and {count} for the number with its Unit.
	Title, Unit string
	Next        string
}

// ProblemKinds has all kinds, the most urgent first. docs/operations/alerts.yaml is generated from it.
var ProblemKinds = []ProblemKind{
	{MissingTopic, Critical, "Topic {subject} was deleted", "",
		"Create the topic again. The app then continues by itself."},
	{FailingTasks, Critical, "Errors have stopped {count}", "task",
		"Fix the cause of the error, or give the operator a policy with `OnError`."},
	{StoppedSource, Critical, "Source {subject} cannot continue from its position", "",
		"Bring the missing input back and restart the process, or start the source over with `--restart-source`. Windows and joins wait for the source."},
	{FailingSource, Critical, "Source {subject} cannot read", "",
		"Fix the cause of the error. The source tries again by itself, and windows and joins wait for it."},
	{StuckProcess, Critical, "A process waits for its cluster or its group", "",
		"Check that it can reach all brokers, and look for another process that is stuck or keeps restarting. It continues by itself."},
	{StuckTasks, Critical, "Something blocks {count}", "task",
		"If a function does not return, set timeouts for its calls and restart the process. Otherwise check the brokers and the disk."},
	{StuckCalls, Critical, "A call of operator {subject} gets no result in {count}", "task",
		"Check the system that it calls. The records wait, and the operator tries again by itself."},
	{StuckInput, Critical, "Records wait in {count} of topic {subject} and are not processed", "partition",
		"`leat app describe` says for what they wait. If it is an open transaction, stop its producer or end it with `leat txn abort`."},
	{StuckSink, Critical, "Sink {subject} cannot write", "",
		"Check the target of the sink. Its records wait, and it tries again by itself."},
	{PausedAfterFailures, Critical, "Operator {subject} has paused {count} after too many failures in a row", "partition",
		"Fix the cause of the error. The operator then continues by itself. To drop further records instead, restart the process."},
	{FailingRecords, Critical, "Operator {subject} has failed on {count} in a row", "record",
		"The cause is probably a service or a format, and not the records. Fix it, and use `Temporary` or `PauseAfter` to keep such records."},
	{LosingOperator, Critical, "Operator {subject} loses nearly all of its input, {count} so far", "record",
		"The other problems of the app have an example and a remedy. Usually a service refuses its calls, or a producer has changed its format, its keys or its times."},
	{UnreadableBatch, Critical, "The app waits at a batch that it cannot read in {count} of topic {subject}", "partition",
		"Repair the batch with `leat partition verify`. If no replica has its records, continue without them with `leat app skip`."},
	{OutOfSpace, Critical, "The disk of the stores is full", "",
		"Free some space in the state directory. The tasks then continue by themselves."},
	{SourceWarning, Warning, "Source {subject} needs attention", "",
		"Follow the advice in the source's message. The source keeps reading."},
	{AppRestarts, Warning, "A process has crashed {count} in a row, and has only just started again", "time",
		"The end of its former log has the reason. If there is none, check whether it has run out of memory."},
	{FallingBehind, Warning, "The app falls further and further behind in {count} of {subject}", "partition",
		"The console shows which operator takes the time. Make it faster, or add workers or processes. For a sink, check its target."},
	{StoppedOperator, Warning, "Operator {subject} has passed on nothing of the last {count}", "record",
		"Check whether a producer has changed its fields or keys. If the operator is meant to be quiet at times, add the problem to `Config.ExpectedProblems`."},
	{StoppedMatches, Warning, "Join {subject} has found no match for the last {count}", "record",
		"Its results lack the other side. Check whether a producer has stopped or has changed its keys. If this is normal at times, add the problem to `Config.ExpectedProblems`."},
	{FewerMatches, Warning, "Join {subject} finds fewer matches than it used to, and has missed {count}", "record",
		"Check whether one of the producers has changed its keys, or whether the table no longer gets new rows. If this is normal at times, add the problem to `Config.ExpectedProblems`."},
	{MissingField, Warning, "The values of source {subject} lack a field that they used to have", "",
		"The app computes with a zero in its place. Correct the producer, or let the type read the new field too. If the field is optional, give it the tag `omitempty`."},
	{RejectedCommands, Warning, "Entity {subject} has accepted none of the last {count} of one type", "command",
		"Check whether their sender or the rules of the entity have changed. If this is normal at times, add the problem to `Config.ExpectedProblems`."},
	{RejectedCalls, Warning, "None of the last {count} of one type has succeeded in entity {subject}", "call",
		"Check the system that it calls, and its credentials. If this is normal at times, add the problem to `Config.ExpectedProblems`."},
	{ExpiringTimeouts, Warning, "Entity {subject} has cancelled none of the last {count} of one type", "timeout",
		"What its keys wait for no longer comes in time, so check the system that sends it. If this is normal at times, add the problem to `Config.ExpectedProblems`."},
	{RecordsLackValue, Warning, "Operator {subject} gets nearly only null values, and has dropped {count}", "record",
		"Check the producer. If it is meant to send only tombstones at times, add the problem to `Config.ExpectedProblems`."},
	{ExpiredResults, Warning, "Topic {subject} is about to delete {count} of the app", "result",
		"Results keep their event time, and the retention counts from that. Raise `retention.ms` of the topic with `leat topic alter`, " +
			"or set `message.timestamp.type=LogAppendTime`. If they are already gone, process their input again."},
	{MisplacedKeys, Warning, "The keys of topic {subject} are in other partitions than its join expects", "",
		"Its producers use another partitioner, so the join misses matches. Add `PartitionedBy` to its `From`, and run `leat app reset`."},
	{SplitKeys, Warning, "The records of one key come in several partitions of topic {subject}", "",
		"Each task has only a part of the state of such a key. A producer has changed its partitioner, or two have different ones. " +
			"Add `PartitionedBy(topology.OtherHash)` to its `From`, and run `leat app reset`."},
	{ImplausibleTime, Warning, "The event times of source {subject} cannot be right", "",
		"Correct the function of `EventTime` or the producer. Windows and joins have used these times, so run `leat app reset` afterwards."},
	{StuckTime, Warning, "Event time stands still behind {subject} in {count}", "partition",
		"Records arrive, but no window closes. Check `EventTime` and the clock of the producer. If a partition gets no records, lower `IdleTimeout`."},
	{PausedTasks, Warning, "The program has paused {count}", "task",
		"Call `App.Resume`, or restart the process."},
	{OtherVersion, Warning, "A process waits until those of another version have left", "",
		"This is normal during a deploy. Otherwise stop the processes of one version. `leat app describe` shows those that have the tasks."},
	{LostRecords, Warning, "The app could not read {count} of topic {subject}", "offset",
		"Check the retention of the topic and the logs of the brokers. Write the records again if you still have them."},
	{MissedDeletions, Warning, "The app may have missed deletions in topic {subject}", "",
		"If keys were deleted while it was away, their rows stay in its tables and outputs. Rebuild the tables with `leat app reset`, and give the outputs new targets. " +
			"Raise `delete.retention.ms` of the topic above your longest outage."},
	{ParkedMessages, Warning, "Entity {subject} has {count}", "parked message",
		"Their keys take no commands. Deploy a fix, and they continue. `leat entity parked` lists them, and `leat entity discard` gives one up."},
	{FailingCalls, Warning, "Entity {subject} has {count}", "failing call",
		"Check the system that it calls. `leat entity parked` lists the calls, and `leat entity discard` gives one up. " +
			"To ask again and again until something is ready, return that as a result and set a timeout."},
	{DeadLetters, Warning, "Topic {subject} has {count}", "waiting dead letter",
		"Fix the cause, and process them again in the console or with `leat app redrive`. Its option `--discard` removes those that come too late."},
	{UncountedDeadLetters, Warning, "The app may not read its dead letters in topic {subject}", "",
		"Allow it to read the topic, so that it can report them. `leat topology acls` prints the permissions."},
	{SkippedRecords, Warning, "Operator {subject} has skipped {count} after errors", "record",
		"Fix the cause of the error. Use `DeadLetter` to keep such records. If they are meant to be dropped, add the problem to `Config.ExpectedProblems`."},
	{LateRecords, Warning, "Operator {subject} has dropped {count}", "late record",
		"Increase `Grace`, or read them with `Late`. For a versioned table, keep a longer history. If they are far behind, check the clocks of the producers. " +
			"If a record from the future has made them late, correct its producer, and keep such records out with `MaxAhead`."},
	{ClosedWindows, Warning, "Operator {subject} has dropped {count} for closed windows", "record",
		"If their partition had been idle, increase `IdleTimeout`."},
	{OutOfOrder, Warning, "Topic {subject} has delivered {count} out of order", "record",
		"Such records are processed after their turn, so a replay can differ. If their producer is slow, increase `Config.OrderDelay`. " +
			"If a table is newer than its stream, use `LoadFirst`. If another app writes the topic, look for a process of that app which was stuck."},
	{Disorder, Warning, "Operator {subject} has got {count} behind later ones", "record",
		"Give the source the option `Disorder`, or a longer one. If other apps write its topic, give each its own."},
	{RecordsLackKey, Warning, "Operator {subject} has dropped {count} without a key", "record",
		"Set a key in the producer, or use `GroupBy`."},
	{UnmatchedRecords, Warning, "Operator {subject} has dropped {count} without a matching row", "record",
		"Let the join wait longer, or read its second stream."},
	{EarlyLookups, Warning, "Join {subject} has processed {count} before the first row of its table", "record",
		"The table's rows are later than these records. If the rows also apply to older records, read them with `LoadFirst` into a table without versions, and run `leat app reset`."},
	{LateSamples, Warning, "Rollup {subject} has got {count}", "late sample",
		"Increase `grace` for senders that pause, `silence` if they were already behind, or `max_delay` for senders that are far behind."},
	{UnorderedSamples, Warning, "Rollup {subject} has dropped {count} that a later one had overtaken", "sample",
		"Let the sender send one request at a time. If two senders have the same labels, tell them apart or set `replica_label`."},
	{CollidingSamples, Warning, "Rollup {subject} has left out {count} of series that seem to have two senders", "sample",
		"Give each sender a label of its own, such as `instance`. For replicas set `replica_label`, and check their clocks. If the series is no counter, use other outputs."},
	{RefusedSamples, Warning, "The receivers of rollup {subject} have refused {count}", "sample",
		"Correct the sender, or raise the limit that the example names."},
	{UnknownSeries, Warning, "Rollup {subject} has no labels for {count}", "sample",
		"This is normal for the first ten minutes of a topic whose oldest records are deleted. The windows of that time have no results."},
	{DelayedRollup, Warning, "Some results of rollup {subject} wait for a sender that is more than five minutes behind", "",
		"This is normal while a sender catches up. Otherwise correct its clock, or lower `max_delay`."},
	{DoubtfulRule, Warning, "Rule {subject} of a rollup does not fit its series", "",
		"Correct the rule or the sender. `/health` and the console say what does not fit."},
	{HotKeyProblem, Warning, "Operator {subject} has a hot key", "",
		"More processes do not help with one key. Choose a finer key, or aggregate in two steps."},
}

// Explain returns problems for people, the most urgent first. It adds up those with the same kind and subject, which come from
// different tasks or processes.
//
// It takes Severity, Title and Next only from [ProblemKinds], so that a process cannot suggest commands to an operator.
func Explain(problems []Problem) []Problem {
	sorted := slices.Clone(problems)
	slices.SortStableFunc(sorted, func(a, b Problem) int {
		return cmp.Or(rankOf(a.Kind)-rankOf(b.Kind), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subject, b.Subject), cmp.Compare(b.MissingGraceMS, a.MissingGraceMS))
	})
	sums := []Problem{}
	for _, p := range sorted {
		if last := len(sums) - 1; last >= 0 && sums[last].Kind == p.Kind && sums[last].Subject == p.Subject {
			sums[last].Count += p.Count
			sums[last].Ending = sums[last].Ending && p.Ending
		} else {
			sums = append(sums, p)
		}
	}
	for i := range sums {
		explain(&sums[i])
	}
	return sums
}

// IsKind reports whether there is such a kind of problem.
func IsKind(kind string) bool { return rankOf(kind) < len(ProblemKinds) }

// rankOf returns the index in ProblemKinds, or its length for a kind of another release.
func rankOf(kind string) int {
	if i := slices.IndexFunc(ProblemKinds, func(k ProblemKind) bool { return k.Kind == kind }); i >= 0 {
		return i
	}
	return len(ProblemKinds)
}

func explain(p *Problem) {
	k := ProblemKind{Severity: Warning, Title: fmt.Sprintf("A process reports a problem of the unknown kind %.50q", p.Kind), Next: "Read the log of the app."}
	if i := rankOf(p.Kind); i < len(ProblemKinds) {
		k = ProblemKinds[i]
	}
	count := humanize.Comma(p.Count) + " " + k.Unit
	if p.Count != 1 {
		count += "s"
	}
	p.Severity = k.Severity
	p.Next = k.Next
	p.Title = strings.NewReplacer("{count}", count, "{subject}", fmt.Sprintf("%.300s", p.Subject)).Replace(k.Title)
}

// Failing reports whether a part of the app makes no progress. The problems are a result of [Explain].
func Failing(problems []Problem) bool { return len(problems) > 0 && problems[0].Severity == Critical }

// WithholdDetails removes everything from problems that can show the contents of records.
func WithholdDetails(problems []Problem) {
	for i := range problems {
		problems[i].Detail = ""
	}
}
