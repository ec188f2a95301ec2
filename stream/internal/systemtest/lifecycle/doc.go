// Package lifecycle tests whole apps on a real broker through rescales, savepoints, resets and restored backups. It also
// tests how an app's sources survive those operations, deploys and failures. The files changes_*_test.go take a typical job
// through a sequence of ordinary changes.
//
// The scenarios here are handwritten. Package longevity combines the same operations at random.
//
// Most tests use the cluster in cluster_test.go. The rescale tests have their own rig, which prefixes topic names so
// that they can also run on the shared cluster in LEAT_TEST_KAFKA.
package lifecycle
