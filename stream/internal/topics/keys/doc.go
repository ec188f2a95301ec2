// Package keys decides whether the keys of input topics are in the right partitions.
//
// A keyed operator relies on producers to send all of a key's records to one partition, and to the same partition in
// every input. Which partition that is doesn't matter. So a [Group] of inputs may use any partitioner, as long as they
// all use the same one.
//
// # The rule
//
// A [Rule] judges each record of a group. One key can't reveal a partitioner, so the rule has two phases:
//
//  1. It remembers the partition of every key. A record is misplaced if its key has been seen in another partition.
//  2. Once a topic's keys fit one of the [hashes] beyond doubt, the rule adopts that hash for the whole group. For murmur2
//     and four partitions, that takes 16 keys. From then on, a record is misplaced if the hash chooses another partition.
//
// A group with one input needs no agreement between topics, so only a key that is in two partitions is a fault. There, the
// hash merely tells which keys need no memory. A key that defies it is remembered as an exception, unless the key has been found
// where the hash puts it. See [InputRule.AllowsExceptions].
//
// With a partitioner that isn't among the hashes, the first phase never ends. The rule then checks only the first
// [rememberedKeys] keys of each topic.
//
// The tasks of a group run in several processes, which must agree. A rule is therefore computed from a list of notes,
// which all processes read in the same order from the app's plan topic. A process writes a [Note] about a new key before it
// processes the key's record. If two notes contradict each other, the earlier one wins.
//
// # Samples
//
// Deploys and rescales have to decide before any record is processed, so they can't use a rule. Each kind of sample answers
// another question:
//
//   - [Sample]: which partitioner should a refused deploy tell the user to declare?
//   - [Oldest]: do the misplaced keys come from a time when the topic had fewer partitions?
//   - [Past]: where is the state of an app that has run unchecked? [Begin] turns the answer into a rule's first notes.
package keys
