package vfs

import (
	"errors"
	"maps"
	"path"
	"testing"

	"pgregory.net/rapid"
)

// tree returns the contents of all files below dir. A directory's content is "/".
func tree(t testing.TB, disk FS, dir string) map[string]string {
	names, err := disk.List(dir)
	must(t, err)
	files := map[string]string{}
	for _, base := range names {
		name := path.Join(dir, base)
		info, err := disk.Stat(name)
		must(t, err)
		if info.IsDir {
			files[name] = "/"
			maps.Copy(files, tree(t, disk, name))
		} else {
			files[name] = content(t, disk, name)
		}
	}
	return files
}

func TestPreviewShowsChangesWithoutMakingThem(t *testing.T) {
	inner := NewMem()
	must(t, inner.MkdirAll("x"), create(t, inner, "x/a", "0123456789").Close(), create(t, inner, "x/b", "abc").Close())
	readOnly := NewFaulty(inner, func(o Operation) error {
		if o.Mutates() {
			t.Fatalf("the preview has passed on %+v", o)
		}
		return nil
	})
	dirs, files := rapid.SampledFrom([]string{"x", "y"}), rapid.SampledFrom([]string{"x/a", "x/b", "x/c", "y/a"})
	rapid.Check(t, func(r *rapid.T) {
		preview, model := NewPreview(readOnly), inner.Kill()
		for range 20 {
			dir := dirs.Draw(r, "dir")
			name, other := files.Draw(r, "name"), files.Draw(r, "other")
			position, data := rapid.Int64Range(0, 12).Draw(r, "position"), rapid.SliceOfN(rapid.Byte(), 0, 5).Draw(r, "data")
			edit := func(open func(FS, string) (File, error), change func(File) error) func(FS) error {
				return func(disk FS) error {
					f, err := open(disk, name)
					if err != nil {
						return err
					}
					return errors.Join(change(f), f.Sync(), f.Close())
				}
			}
			writeData := func(f File) error {
				_, err := f.WriteAt(data, position)
				return err
			}
			steps := []func(FS) error{
				edit(FS.OpenReadWrite, writeData),
				edit(FS.OpenReadWrite, func(f File) error { return f.Truncate(position) }),
				edit(FS.OpenReadWrite, func(f File) error { return f.Preallocate(position) }),
				edit(FS.Create, writeData),
				func(disk FS) error { return disk.Rename(name, other) },
				func(disk FS) error { return errors.Join(disk.RemoveAll("y"), disk.Rename("x", "y")) },
				func(disk FS) error { return disk.Remove(name) },
				func(disk FS) error { return disk.Remove(dir) },
				func(disk FS) error { return disk.MkdirAll(dir) },
			}
			step := steps[rapid.IntRange(0, len(steps)-1).Draw(r, "step")]
			if got, want := step(preview), step(model); (got == nil) != (want == nil) {
				r.Fatalf("the step returns %v, want %v", got, want)
			}
			if got, want := tree(t, preview, "."), tree(t, model, "."); !maps.Equal(got, want) {
				r.Fatalf("the files are %q, want %q", got, want)
			}
		}
	})
}
