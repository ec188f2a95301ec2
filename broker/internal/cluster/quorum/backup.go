package quorum

import (
	"path"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Backup is the directory of a member at one instant.
type Backup struct {
	// Log has the entries. The receiver must close it.
	Log *storage.Backup
	// Files has the other files by their paths.
	Files map[string][]byte
	// Alone reports whether the quorum has no other member, so that no node can know a later state.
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
