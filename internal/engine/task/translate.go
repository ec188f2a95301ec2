package task

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Translate returns the commit metadata for a copy of a source whose records have other offsets. internal is set for a repartition
// topic, and shift is the new [plan.CommitMetadata.Shift]. to returns the offset that follows the copies of all records before an offset.
func Translate(n plan.CommitMetadata, partition int32, internal bool, shift int64, to func(partition int32, offset int64) int64) plan.CommitMetadata {
	bound := func(partition int32, offset *int64) { // 0 and -1 have special meanings
		if *offset > 0 {
			*offset = to(partition, *offset)
		}
	}
	record := func(offset *int64) { *offset = to(partition, *offset+1) - 1 }
	n.Shift = shift
	bound(partition, &n.Read)
	if s := &n.Split; s.From > 0 && s.End > 0 {
		if s.End = to(s.Parent(partition), s.End); partition >= s.From {
			s.Next = to(s.Parent(partition), s.Next)
		}
	}
	numbers, _ := parseInput(n.Input)
	switch {
	case internal && len(numbers) == 6: // the turn is the stamp of the record, which stays as it is
		bound(partition, &numbers[0])
		record(&numbers[5])
	case !internal && len(numbers) == 3:
		bound(partition, &numbers[2])
	case !internal && len(numbers) == unsortedNumbers:
		const loaded, changeAt, read, turnPartition, turnOffset, released = 2, 7, 9, 12, 13, 14 // see saveUnsorted
		if numbers[read] > 0 {
			if record(&numbers[released]); numbers[turnPartition] != plan.HandedOver {
				numbers[turnOffset] = numbers[released] + shift
			}
		}
		for _, i := range [...]int{loaded, changeAt, read} {
			bound(partition, &numbers[i])
		}
	}
	var b []byte
	for _, number := range numbers {
		b = binary.AppendVarint(b, number)
	}
	_, path, hasPath := strings.Cut(n.Input, ".")
	if n.Input = base64.RawURLEncoding.EncodeToString(b); hasPath {
		n.Input += "." + path
	}
	return n
}
