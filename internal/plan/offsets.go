package plan

// Offsets holds offsets by topic and partition. A missing partition has the offset 0.
type Offsets map[string][]int64

// At returns a partition's offset.
func (o Offsets) At(topic string, partition int32) int64 {
	if int(partition) >= len(o[topic]) {
		return 0
	}
	return o[topic][partition]
}

// Set sets a partition's offset.
func (o Offsets) Set(topic string, partition int32, offset int64) {
	for len(o[topic]) <= int(partition) {
		o[topic] = append(o[topic], 0)
	}
	o[topic][partition] = offset
}

// Exceeds reports whether o is greater than other in any partition.
func (o Offsets) Exceeds(other Offsets) bool {
	for topic, offsets := range o {
		for partition, offset := range offsets {
			if offset > other.At(topic, int32(partition)) {
				return true
			}
		}
	}
	return false
}
