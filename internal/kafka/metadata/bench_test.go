package metadata

import "testing"

// BenchmarkDecode decodes an entry with one change, the usual size.
func BenchmarkDecode(b *testing.B) {
	value := Encode([]Change{&PartitionChange{Topic: UUID{1}, Partition: Partition{ID: 3, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1, LeaderEpoch: 5, PartitionEpoch: 7}}})
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Decode(value); err != nil {
			b.Fatal(err)
		}
	}
}
