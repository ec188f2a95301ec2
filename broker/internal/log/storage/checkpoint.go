package storage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
)

// Checkpoint files have Kafka's format: lines with the version, the number of entries, and the
// entries.
//
//	0
//	2
//	<entry>
//	<entry>

var errCheckpoint = errors.New("storage: checkpoint file is malformed")

const (
	checkpointVersion   = 0
	checkpointLimit     = 64 << 20
	epochCheckpointName = "leader-epoch-checkpoint"
	recoveryPointName   = "recovery-point-offset-checkpoint"
	logStartName        = "log-start-offset-checkpoint"
	// This file holds the offset below which the log has been compacted. Kafka uses a single file for a whole data
	// directory.
	cleanerCheckpointName = "cleaner-offset-checkpoint"
	// This file holds the offset below which tombstones and markers may be missing. Kafka has no such file.
	removalCheckpointName = "removal-offset-checkpoint"
	partitionMetadata     = "partition.metadata"
	metadataFileVersion   = 0
	maxPartitionMetadata  = 4096
)

func checkpointHeader(entries int) []byte {
	return fmt.Appendf(nil, "%d\n%d\n", checkpointVersion, entries)
}

// parseCheckpoint calls entry with each line's fields. It fails if the number of lines doesn't match the header.
func parseCheckpoint(data []byte, entry func(fields [][]byte) error) error {
	next := func() ([]byte, bool) {
		line, rest, found := bytes.Cut(data, []byte{'\n'})
		data = rest
		return line, found
	}
	version, ok := next()
	if !ok || string(version) != strconv.Itoa(checkpointVersion) {
		return fmt.Errorf("%w: version %.20q, want %d", errCheckpoint, version, checkpointVersion)
	}
	count, ok := next()
	entries, err := strconv.Atoi(string(count))
	if !ok || err != nil || entries < 0 {
		return fmt.Errorf("%w: %.20q entries", errCheckpoint, count)
	}
	for i := range entries {
		line, ok := next()
		if !ok {
			return fmt.Errorf("%w: %d entries, %d announced", errCheckpoint, i, entries)
		}
		if err := entry(bytes.Fields(line)); err != nil {
			return err
		}
	}
	if len(data) > 0 {
		return fmt.Errorf("%w: bytes after %d entries", errCheckpoint, entries)
	}
	return nil
}

func parseField(fields [][]byte, i int) (int64, error) {
	v, err := strconv.ParseInt(string(fields[i]), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %.40q is not a number", errCheckpoint, fields[i])
	}
	return v, nil
}

// encodeOffset encodes a checkpoint that holds one partition's offset. Unlike in Kafka, the entry ends with a
// CRC-32C. Otherwise a flipped bit could move the start offset past the end of the log, which would empty the log.
func encodeOffset(topic string, partition int32, offset int64) []byte {
	return appendChecked(checkpointHeader(1), "%s %d %d", topic, partition, offset)
}

func sumOf(entry string) string {
	return fmt.Sprintf("crc=%08x", crc32.Checksum([]byte(entry), castagnoli))
}

// appendChecked appends a line with an entry and its checksum.
func appendChecked(dst []byte, format string, values ...any) []byte {
	entry := fmt.Sprintf(format, values...)
	return fmt.Appendf(dst, "%s %s\n", entry, sumOf(entry))
}

// scanChecked decodes the fields of a line that appendChecked wrote. values has a pointer for each field of the entry.
func scanChecked(fields [][]byte, format string, values ...any) error {
	n := len(values)
	if len(fields) != n+1 {
		return fmt.Errorf("%w: %d fields and a checksum expected", errCheckpoint, n)
	}
	entry := string(bytes.Join(fields[:n], []byte{' '}))
	if string(fields[n]) != sumOf(entry) {
		return fmt.Errorf("%w: %.40q is not the checksum", errCheckpoint, fields[n])
	}
	if _, err := fmt.Sscanf(entry, format, values...); err != nil {
		return fmt.Errorf("%w: %w", errCheckpoint, err)
	}
	return nil
}

// decodeOffset returns the offset in a single-entry checkpoint. It ignores the topic and partition, which are implied
// by the file's directory.
func decodeOffset(data []byte) (int64, error) {
	offset := int64(0)
	found := false
	err := parseCheckpoint(data, func(fields [][]byte) error {
		if found {
			return fmt.Errorf("%w: one entry expected", errCheckpoint)
		}
		found = true
		return scanChecked(fields, "%s %s %d", new(string), new(string), &offset)
	})
	if err == nil && (!found || offset < 0) {
		err = fmt.Errorf("%w: no offset", errCheckpoint)
	}
	return offset, err
}

// readOffset reads one of the log's offset checkpoints, as decodeFile does. The offset is 0 if the file is invalid.
func (l *Log) readOffset(name string) (offset int64, invalid, err error) {
	offset, invalid, err = decodeFile(&l.fs, l.path(name), checkpointLimit, decodeOffset)
	if isDamaged(invalid) {
		l.logger().Warn().Err(invalid).Str("file", name).Msg("ignoring a damaged offset checkpoint")
	}
	return offset, invalid, err
}

// writeOffset writes one of the log's offset checkpoints. If durably is true, it syncs the file and the directory.
func (l *Log) writeOffset(name string, offset int64, durably bool) error {
	return writeFile(&l.fs, l.dir, name, encodeOffset(l.topic, l.partition, offset), durably)
}
