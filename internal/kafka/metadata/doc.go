// Package metadata defines the records of __cluster_metadata and the state of the cluster that they
// add up to: topics, partitions, brokers, configurations and features.
//
// The value of a record is JSON, so that any Kafka consumer can read it:
//
//	{"v":1,"changes":[
//	  {"type":"topic","name":"orders","id":"J2n1pQx0Tj6XkQm3b0Zr6w"},
//	  {"type":"partition","topic":"J2n1pQx0Tj6XkQm3b0Zr6w","partition":0,
//	   "replicas":[1],"isr":[1],"leader":1,"leader_epoch":0,"partition_epoch":0}]}
//
// A record is an atomic set of changes. [Image.Apply] returns the next image and the [Delta]
// between both. Images are immutable and share unchanged data, so that readers need no locks.
//
// An unknown version, type of change or field is an error and never skipped. A node that cannot
// read a change must stop, because its state would differ from that of the other nodes. A snapshot
// is a list of changes, too.
package metadata
