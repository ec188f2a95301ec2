package quorum

import (
	"path"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Backup is a point-in-time copy of a member's directory.
type Backup struct {
	// Log holds the entries. The caller must close it.
	Log *storage.Backup
	// Files holds the contents of the other files, keyed by path.
	Files map[string][]byte
	// Alone is true if the quorum has no other member, in which case no other node can have newer state.
	Alone bool
}

// Backup calls done with a backup.
func (n *Node) Backup(done func(Backup, error)) {
	n.do(func(m *Member) { done(m.backup()) }, func(err error) { done(Backup{}, err) })
}

func (m *Member) backup() (Backup, error) {
	voters, learners := m.Members()
	b := Backup{Files: map[string][]byte{}, Alone: len(voters)+len(learners) == 1 && m.Role() == Voter}
	names, err := m.cfg.FS.List(m.cfg.Dir)
	if err != nil {
		return b, err
	}
	for _, name := range names {
		if name == stateFile || name == EndFile || name == formationFile || path.Ext(name) == checkpointSuffix {
			file := path.Join(m.cfg.Dir, name)
			b.Files[file], err = vfs.ReadFile(m.cfg.FS, file)
			if err != nil {
				return b, err
			}
		}
	}
	b.Log, err = m.disk.log.Backup()
	return b, err
}
