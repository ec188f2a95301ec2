package plan

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan/varint"
)

// Letter is the history of a dead letter's record. When the record is redriven, its history travels in the [Stamp], and tells
// each operator whether it still needs the record. A Letter is immutable.
type Letter struct {
	// Operator names the operator at which the record failed last.
	Operator string
	// FailedIn lists the generations in which the record has become a dead letter, the first failure first. It is never empty.
	FailedIn []int64
	// OnlyFor is empty unless a rollback has repeated the record. Only the stores that have caught up in each of these
	// generations lack the record, because the undone version has passed it to everything else.
	OnlyFor []int64
}

// ParseLetter reads the headers that [SplitDeadLetter] has returned.
func ParseLetter(added map[string][]byte) (*Letter, error) {
	failedIn, wrongGeneration := parseGenerations(cmp.Or(string(added[HeaderGeneration]), "0"))
	onlyFor, wrongRollback := parseGenerations(string(added[HeaderRollback]))
	if err := errors.Join(wrongGeneration, wrongRollback); err != nil {
		return nil, err
	}
	return &Letter{Operator: string(added[HeaderOperator]), FailedIn: failedIn, OnlyFor: onlyFor}, nil
}

func parseGenerations(list string) (generations []int64, _ error) {
	for text := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		generation, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return nil, err
		}
		generations = append(generations, int64(generation))
	}
	if list != "" && len(generations) == 0 {
		return nil, strconv.ErrSyntax
	}
	return generations, nil
}

// FailedAgain returns the history after another failure. l is nil if that failure is the record's first.
func (l *Letter) FailedAgain(operator string, generation int64) *Letter {
	next := *cmp.Or(l, &Letter{})
	next.Operator = operator
	if !slices.Contains(next.FailedIn, generation) {
		next.FailedIn = append(slices.Clip(next.FailedIn), generation)
	}
	return &next
}

// WithLetter returns a copy of a dead letter's headers, in which l replaces the previous generations.
func WithLetter(headers []Header, l *Letter) []Header {
	own, _ := SplitDeadLetter(headers)
	added := slices.DeleteFunc(slices.Clone(headers[len(own):]), func(h Header) bool {
		return h.Key == HeaderGeneration || h.Key == HeaderRollback
	})
	return slices.Concat(own, added, l.Headers())
}

// Headers returns [HeaderGeneration] and [HeaderRollback], unless they have their defaults.
func (l *Letter) Headers() (headers []Header) {
	if !slices.Equal(l.FailedIn, []int64{0}) {
		headers = append(headers, generationsHeader(HeaderGeneration, l.FailedIn))
	}
	if len(l.OnlyFor) > 0 {
		headers = append(headers, generationsHeader(HeaderRollback, l.OnlyFor))
	}
	return headers
}

func generationsHeader(key string, generations []int64) Header {
	h := Header{Key: key}
	for i, generation := range generations {
		if i > 0 {
			h.Value = append(h.Value, ',')
		}
		h.Value = strconv.AppendInt(h.Value, generation, 10)
	}
	return h
}

// appendTo encodes the letter for [HeaderTime]. Each field begins with its length.
func (l *Letter) appendTo(dst []byte) []byte {
	dst = varint.AppendField(dst, []byte(l.Operator))
	return varint.AppendList(varint.AppendList(dst, l.FailedIn), l.OnlyFor)
}

// readLetter is the reverse of [Letter.appendTo].
func readLetter(in *varint.Reader) *Letter {
	return &Letter{Operator: string(in.Field()), FailedIn: in.List(), OnlyFor: in.List()}
}
