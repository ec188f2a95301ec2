package program

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// backupOptions holds the flags that back up and restore the embedded broker.
type backupOptions struct {
	to, from, time, acceptLoss string
}

// classifyRestore decides what --restore names. A savepoint is restored once, and then the program exits. A backup is
// where the embedded broker starts from, so the flag then counts as one of the backup's options.
func (o *options) classifyRestore() {
	_, err := os.Stat(filepath.Join(o.restore, "manifests")) // every backup has this folder, and no savepoint does
	isBackup := err == nil || strings.Contains(o.restore, "://") || o.restore == o.backup.to
	if o.restore == "" || !isBackup {
		return
	}
	o.backup.from = o.restore
	o.restore = ""
	delete(o.given, "restore")
}

// check rejects options that would have no effect.
func (b backupOptions) check(ownBroker bool) error {
	switch {
	case !ownBroker && b != backupOptions{}:
		return errors.New("only an embedded broker can be backed up or restored from a backup, but the program uses a cluster: " +
			"pass --backup, --restore and --restore-time to `leat broker` instead")
	case b.time != "" && b.from == "":
		return errors.New("--restore-time needs a backup: add --restore with its URL or directory, and check that the directory exists")
	case b.acceptLoss != "" && b.from == "":
		return errors.New("--restore-accept-loss needs a backup: add --restore with its URL or directory, and check that the directory exists")
	}
	return nil
}
