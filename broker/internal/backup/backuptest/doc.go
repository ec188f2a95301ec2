// Package backuptest tests backups and restores with real brokers and real clients. The simulator covers faults and
// their timing.
package backuptest
