// Package inspect describes brokers, groups, the quorum and records, and plans offset resets. It is shared by the
// leat command and the console. Its types' JSON encodings are part of the documented output of both.
package inspect
