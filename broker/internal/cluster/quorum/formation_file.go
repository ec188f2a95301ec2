package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// sum returns the checksum of the other fields.
func (r formationRecord) sum() uint32 {
	r.Checksum = 0
	data, err := json.Marshal(r)
	if err != nil {
		panic(err) // marshaling a plain struct can't fail
	}
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}

func writeFormation(disk vfs.FS, dir string, r *formationRecord) error {
	r.Version = 1
	r.Checksum = r.sum()
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("quorum: encode %s: %w", formationFile, err)
	}
	return vfs.ReplaceFile(disk, dir, formationFile, append(data, '\n'))
}

// readFormation returns the stored state. found is false on the first start.
func readFormation(disk vfs.FS, dir string) (r formationRecord, found bool, err error) {
	data, err := vfs.ReadFile(disk, path.Join(dir, formationFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, false, checkUnused(disk, dir)
	}
	if err != nil {
		return r, false, fmt.Errorf("quorum: read %s: %w", formationFile, err)
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, false, fmt.Errorf("quorum: %s is damaged: move the quorum directory to a safe place and join the cluster again: %w", path.Join(dir, formationFile), err)
	}
	if r.Version != 1 || r.Checksum != r.sum() {
		return r, false, fmt.Errorf("quorum: %s: version %d with checksum %08x, computed %08x: it is damaged or was written by a newer version: move the quorum directory to a safe place and join the cluster again",
			path.Join(dir, formationFile), r.Version, r.Checksum, r.sum())
	}
	return r, true, nil
}

// checkUnused returns an error if dir contains a metadata log. It is called when the formation file is missing, so
// that a node can't take on a new identity while keeping its old log and votes.
func checkUnused(disk vfs.FS, dir string) error {
	names, err := disk.List(dir)
	if err != nil {
		return fmt.Errorf("quorum: list %s: %w", dir, err)
	}
	if slices.ContainsFunc(names, func(name string) bool { return path.Ext(name) == checkpointSuffix }) {
		return fmt.Errorf("quorum: %s is missing: restore it, or move the quorum directory to a safe place and join the cluster again", path.Join(dir, formationFile))
	}
	return nil
}
