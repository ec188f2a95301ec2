// Package inspect describes brokers, groups, the quorum and records, and plans resets of offsets. The leat command and
// the console share it. The JSON of its types is part of their documented output.
package inspect
