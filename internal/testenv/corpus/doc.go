// Package corpus has only tests. They pass record batches that other clients have written through every reader in Leat.
//
// Our own producer uses few of the forms that the codecs allow. For example, it states the size of a zstd frame, and the Java
// client does not. So a reader can pass all other tests and still fail on an ordinary topic.
//
// Each file testdata/NAME.batches is an Apache Kafka partition log, written by one client: every codec at low and high
// levels, batches from one record to 1.6 MB, noise and repetition, headers, nulls, and committed and aborted transactions.
// The log "compacted" is from the Java client after Kafka has compacted it. testdata/expected.txt has the number and a hash of
// the records that Kafka's Java consumer has read from each log, so the expected results don't depend on Leat's code.
//
// The tests need only Go. To record the corpus again, for example with newer clients:
//
//	.ci/compatibility record-corpus
package corpus
