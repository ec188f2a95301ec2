// Package metadata defines the records in __cluster_metadata and the cluster state built from them: topics,
// partitions, brokers, configurations and features.
//
// Record values are JSON, so that any Kafka consumer can read them:
//
//	{"v":1,"changes":[
//	  {"type":"topic","name":"orders","id":"J2n1pQx0Tj6XkQm3b0Zr6w"},
//	  {"type":"partition","topic":"J2n1pQx0Tj6XkQm3b0Zr6w","partition":0,
//	   "replicas":[1],"isr":[1],"leader":1,"leader_epoch":0,"partition_epoch":0}]}
//
// Each record is an atomic set of changes, and a snapshot is also just a list of changes. [Image.Apply] returns the
// next image along with a [Delta]. Images are immutable and share unchanged data, so readers need no locks.
//
// Unknown versions, change types and fields are errors, and are never skipped. A node that can't read a change must
// stop, or its state would diverge from the other nodes.
package metadata
