// Package offline implements the operations of the leat command that need no running broker: it reads and begins backups,
// repairs a partition's files, and recovers a lost quorum.
//
// It isn't part of Leat's public API, and may change in any version. It can't be internal, because it uses the broker's
// internal packages and the leat command imports it.
package offline
