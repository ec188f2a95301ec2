package storage

import (
	"io"
	"path"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

func TestBackupOutlivesChanges(t *testing.T) {
	t.Parallel()
	p := newPatient(t, false)
	for name, change := range map[string]func(*Directory, *Log) error{
		"append":    func(_ *Directory, l *Log) error { mustAppend(t, l, batchOf(5, 200, "later")); return nil },
		"retention": func(_ *Directory, l *Log) error { return l.AdvanceStart(l.EndOffset()) },
		"deletion":  func(d *Directory, _ *Log) error { return d.Delete("topic", 0) },
		"truncation": func(_ *Directory, l *Log) error {
			defer mustAppend(t, l, batchOf(1, 20, "other"))
			return l.TruncateTo(p.end - 1)
		},
	} {
		d, l := openPatient(t, p.disk(t, "", nil))
		b, err := d.Backup()
		succeed(t, err)
		succeed(t, change(d, l))
		restored := vfs.NewMem()
		err = b.Write(func(name string, _ int64, content io.Reader) error {
			data, err := io.ReadAll(content)
			succeed(t, err)
			succeed(t, restored.MkdirAll(path.Dir(name)))
			return vfs.WriteFile(restored, name, data, false)
		})
		b.Close()
		succeed(t, d.Close())
		if (err != nil) != (name == "truncation") {
			t.Errorf("%s: %v", name, err)
		} else if err == nil {
			p.check(t, restored, nil)
		}
	}
}

func TestBackupIsOneInstant(t *testing.T) {
	t.Parallel()
	var meanwhile func()
	d, err := OpenDirectory(testEnv(vfs.NewFaulty(vfs.NewMem(), func(vfs.Operation) error {
		if meanwhile != nil {
			meanwhile()
		}
		return nil
	})), "data")
	succeed(t, err)
	defer d.Close()
	first, err := d.Log(LogID{Topic: "a"}, smallConfig())
	succeed(t, err)
	_, err = d.Log(LogID{Topic: "b"}, smallConfig())
	succeed(t, err)
	meanwhile = func() {
		if first.mu.TryLock() {
			first.mu.Unlock()
			t.Error("the first log accepts appends before the backup has the second")
		}
	}
	b, err := d.Backup()
	meanwhile = nil
	succeed(t, err)
	b.Close()
}
