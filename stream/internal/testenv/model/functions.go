package model

import (
	"strconv"
	"strings"
)

// This file defines a program's user functions, which both the interpreter and the real topology call. Their results
// depend on every argument and on argument order, so a lost, duplicated or reordered record affects everything
// downstream.

// Pick returns a number below n that depends on the arguments and on the step.
func (s *Step) Pick(n int, args ...string) int {
	h := uint64(s.Salt)*0x9e3779b97f4a7c15 + uint64(n)
	for _, arg := range args {
		for i := range len(arg) {
			h = (h ^ uint64(arg[i])) * 0x100000001b3
		}
		h = (h ^ h>>29) * 0xbf58476d1ce4e5b9
	}
	return int(h >> 33 % uint64(n))
}

// Accepts is the step's filter predicate.
func (s *Step) Accepts(args ...string) bool {
	if s.F != nil {
		return s.F(args...) != ""
	}
	return s.Pick(4, args...) > 0
}

// FailsOn reports whether the function of the step fails for a value.
func (s *Step) FailsOn(value string) bool { return s.Fails && s.Pick(7, value) == 0 }

// Keys lists the keys used by generated programs. There are only a few, so that records often share a key, and one is
// a prefix of another.
var Keys = []string{"a", "b", "c", "ab", "e"}

// Key returns a new key.
func (s *Step) Key(args ...string) string {
	if s.F != nil {
		return s.F(args...)
	}
	return Keys[s.Pick(len(Keys)-s.Salt%4, args...)]
}

// ForeignKey returns the key that a row refers to. If ok is false, the row has no foreign key, and the join must ignore key.
func (s *Step) ForeignKey(value string) (key string, ok bool) {
	return s.Key(value), !s.Optional || s.Pick(3, value) > 0
}

// Value derives a new value from args. Short arguments are spelled out, which makes failures easier to read.
func (s *Step) Value(args ...string) string {
	if s.F != nil {
		return s.F(args...)
	}
	if text := "(" + strings.Join(args, " ") + ")" + s.Mark; len(text) <= 32 {
		return text
	}
	return "#" + strconv.FormatInt(int64(s.Pick(1<<30, args...)), 36)
}

// Values returns up to two new values.
func (s *Step) Values(value string) []string {
	return []string{s.Value(value, "0"), s.Value(value, "1")}[:min(2, s.Pick(4, value))]
}

// Number maps a value to a small number for use in sums.
func (s *Step) Number(value string) int64 { return int64(s.Pick(1000, value)) - 300 }

// Level maps a value to one of a few numbers, so that several rows often share a group's minimum or maximum.
func (s *Step) Level(value string) int64 { return s.Number(value)%3 - 1 }

// Until returns the time for a timer or a delayed record. Some are in the past.
func (s *Step) Until(value string, time int64) int64 {
	return max(0, time+s.Span*int64(s.Pick(4, value)-1))
}

// Text formats an integer as a record value.
func Text(n int64) string { return strconv.FormatInt(n, 10) }

// Decimal formats a float as a record value.
func Decimal(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// Parse returns the number in a value, or 0 if it is null.
func Parse(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

// Name returns the key of a record as text, with its window if it has one.
func Name(key string, w Window) string {
	if w == (Window{}) {
		return key
	}
	return key + "@" + Text(w.Start) + "/" + Text(w.End)
}

// Processor is the API available to a generated processor. It is scoped to the current record's or timer's key.
type Processor interface {
	// Get and Put use the store. "" stands for no value.
	Get() string
	Put(value string)
	// Forward emits a value to the first or the second output.
	Forward(output int, value string)
	// Set, Cancel and When use the first or the second set of timers. When returns -1 if there is no timer.
	Set(timers int, at int64, value string)
	Cancel(timers int)
	When(timers int) int64
}

// OnRecord is a Process step's callback for keyed records. port is the index of the input stream.
func (s *Step) OnRecord(p Processor, port int, value string, time int64) {
	if value == "" {
		p.Put("")
		p.Forward(0, "")
		return
	}
	state := s.Value(p.Get(), value+strings.Repeat("'", port))
	p.Put(state)
	timers := s.Pick(2, value)
	if s.Span > 0 {
		switch s.Pick(5, value) {
		case 0:
			p.Cancel(timers)
		case 1:
			state = s.Value(state, Text(p.When(timers)))
		default:
			p.Set(timers, s.Until(value, time), value)
		}
	}
	p.Forward(s.Pick(3, value)/2, state)
}

// OnTimer is a Process step's timer callback. It sometimes sets a follow-up timer.
func (s *Step) OnTimer(p Processor, value string, time int64) {
	state := s.Value(p.Get(), "timer", value)
	p.Put(state)
	if !strings.HasPrefix(value, "!") && s.Pick(3, value) == 0 {
		p.Set(s.Pick(2, state), s.Until(state, time), "!"+value)
	}
	p.Forward(0, state)
}
