package replay

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize/english"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/printable"
)

// outcome classifies one result of a comparison.
type outcome int

const (
	equal outcome = iota
	different
	missing
	added
	// The remaining outcomes are reasons why a result can't be compared.
	cutAtStart
	cutAtEnd
	stillOpen
	unprocessed
	unwritten
	expired
	foreign
	uncomputed
	numOutcomes
)

var outcomes = [numOutcomes]struct{ name, meaning string }{
	equal:       {name: "equal"},
	different:   {name: "different"},
	missing:     {name: "missing"},
	added:       {name: "new"},
	cutAtStart:  {"cut at the start", "they can depend on input from before the replay"},
	cutAtEnd:    {"cut at the end", "they can depend on input from after the range"},
	stillOpen:   {"still open", "the input ends before they are final"},
	unprocessed: {"not processed yet", "the deployed app has not processed all of their input"},
	unwritten:   {"perhaps not written yet", "the deployed app lacks them, but may simply not have reached them yet"},
	expired:     {"deleted", "retention has deleted that part of the topic"},
	foreign:     {"perhaps from other producers", "the replay lacks them, but the topic is also an input that others write"},
	uncomputed:  {"without a deployed state", "the deployed app has not used these keys since an import, a reset or a change of the state"},
}

func (o outcome) isDifference() bool { return o > equal && o < cutAtStart }

// Report is the result of a replay.
type Report struct {
	app   string
	times Range
	diff  bool
	// records is the number of input records.
	records int64
	outputs []*summary
	drops   []*drop
	notes   []string
}

// summary is the result for one output.
type summary struct {
	name     string
	table    bool
	counts   [numOutcomes]int64
	examples []example
	// doubts lists the reasons why even an unchanged program could produce different results.
	doubts []string
	// obstacle is why nothing was compared, or "".
	obstacle string
}

// example shows one difference. If a side lacks the result, its value is "".
type example struct {
	outcome               outcome
	key, deployed, replay string
}

// drop counts the records that an operator has dropped for a reason. first is the error of the first one, or "".
type drop struct {
	operator string
	reason   plan.DropReason
	records  int64
	first    string
}

// sum returns the number of results whose outcome is in [first, end).
func (s *summary) sum(first, end outcome) (n int64) {
	for _, count := range s.counts[first:end] {
		n += count
	}
	return n
}

// Verdict reports whether any result differs. If none does but the comparison was inconclusive, unknown explains why.
func (r *Report) Verdict() (differs bool, unknown string) {
	var compared, missing int64
	var reasons []string
	for _, s := range r.outputs {
		differs = differs || s.sum(different, cutAtStart) > 0
		compared += s.counts[equal]
		missing += s.counts[uncomputed]
		switch {
		case s.obstacle != "" || (s.counts[equal] == 0 && s.sum(cutAtStart, numOutcomes) > 0):
			reasons = append(reasons, fmt.Sprintf("no result of %q is comparable", s.name))
		case s.counts[unwritten] > 0:
			reasons = append(reasons, fmt.Sprintf("the deployed app lacks the last results of %q", s.name))
		}
	}
	switch {
	case differs:
		return true, ""
	case missing > 0:
		return false, fmt.Sprintf("the deployed app has no state to compare for %s: it computes one when a key is read or gets a command", counted(missing, "key"))
	case len(reasons) > 0:
		return false, strings.Join(reasons, ", and ") + ": choose another range, or other outputs with --replay-topics"
	case compared == 0:
		return false, "there are no results to compare: choose a range of event time in which the app has written to a topic"
	}
	return false, ""
}

// String formats the report for display.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Replay of %s, %v: %s\n\n", r.app, r.times, counted(r.records, "input record"))
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if r.diff {
		fmt.Fprintln(table, "OUTPUT\tKIND\tEQUAL\tDIFFERENT\tMISSING\tNEW\tNOT COMPARABLE")
	} else {
		fmt.Fprintln(table, "OUTPUT\tKIND\tCOMPLETE\tINCOMPLETE")
	}
	for _, s := range r.outputs {
		kind := "stream"
		if s.table {
			kind = "table"
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t", s.name, kind, s.counts[equal])
		if r.diff {
			fmt.Fprintf(table, "%d\t%d\t%d\t", s.counts[different], s.counts[missing], s.counts[added])
		}
		fmt.Fprintln(table, s.sum(cutAtStart, numOutcomes))
	}
	_ = table.Flush() // it writes to memory
	for _, s := range r.outputs {
		if details := s.details(r.diff); details != "" {
			fmt.Fprintf(&b, "\n%s\n%s", s.name, details)
		}
	}
	notes := slices.Clone(r.notes)
	for _, d := range r.drops {
		note := fmt.Sprintf("Operator %q has dropped %s (%s).", d.operator, counted(d.records, "record"), d.reason)
		if d.reason == plan.DropDeadLetter {
			note = fmt.Sprintf("Operator %q would have written %s.", d.operator, counted(d.records, "dead letter"))
		}
		if d.first != "" {
			note += " The first: " + d.first
		}
		notes = append(notes, note)
	}
	if len(notes) > 0 {
		b.WriteString("\n")
	}
	for _, note := range notes {
		fmt.Fprintln(&b, printable.String(note))
	}
	return b.String()
}

func counted(n int64, noun string) string {
	return fmt.Sprint(n, " ", english.PluralWord(int(n), noun, ""))
}

// details returns the lines about an output below the table.
func (s *summary) details(diff bool) string {
	var b strings.Builder
	if s.obstacle != "" {
		fmt.Fprintf(&b, "  not compared: %s\n", s.obstacle)
	}
	for o := different; o < numOutcomes; o++ {
		left := s.counts[o]
		for _, e := range s.examples {
			if e.outcome != o {
				continue
			}
			left--
			fmt.Fprintf(&b, "  %s: %s\n", outcomes[o].name, e.key)
			if o != added {
				fmt.Fprintf(&b, "    deployed  %s\n", e.deployed)
			}
			if o != missing {
				fmt.Fprintf(&b, "    replay    %s\n", e.replay)
			}
		}
		switch {
		case left == 0:
		case o.isDifference():
			fmt.Fprintf(&b, "  %s: %d more\n", outcomes[o].name, left)
		default:
			fmt.Fprintf(&b, "  %d %s: %s\n", left, outcomes[o].name, outcomes[o].meaning)
		}
	}
	for _, doubt := range s.doubts {
		if !diff || s.sum(different, cutAtStart) > 0 {
			fmt.Fprintf(&b, "  The same program can give different results here: %s.\n", doubt)
		}
	}
	return b.String()
}
