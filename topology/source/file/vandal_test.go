package file

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
)

// vandal deletes and truncates a world's files, and checks that the source reports what it can know. It judges only by the
// text on disk and by what the source has delivered and reported.
type vandal struct {
	*world
	// seen has the lines of each file that the pattern covered at the source's last look.
	seen map[string][]string
	// destroyed has the lines whose last copy is gone.
	destroyed map[string]bool
	// victims has the lines of each file that was destroyed since the source's last look.
	victims [][]string
	// logged is the length of the log at the source's last look.
	logged int
}

// linesOnDisk returns the complete lines of each file.
func (v *vandal) linesOnDisk() map[string][]string {
	paths, err := filepath.Glob(filepath.Join(v.dir, "*", "*"))
	must(v.t, err)
	all := map[string][]string{}
	for _, path := range paths {
		text := v.read(path)
		if unpacker, err := gzip.NewReader(strings.NewReader(text)); err == nil {
			unpacked, _ := io.ReadAll(unpacker) // the file may be half written
			text = string(unpacked)
		}
		lines := strings.Split(text, "\n")
		all[path] = lines[:len(lines)-1]
	}
	return all
}

// pathsWith returns the files that have any of the lines.
func pathsWith(files map[string][]string, lines ...string) (paths []string) {
	for path, content := range files {
		if slices.ContainsFunc(lines, func(line string) bool { return slices.Contains(content, line) }) {
			paths = append(paths, path)
		}
	}
	return paths
}

// strike destroys a random file. It spares a directory in which a file is half written, so that all lines stay whole.
func (v *vandal) strike() {
	paths, err := filepath.Glob(filepath.Join(v.dir, "*", "*"))
	must(v.t, err)
	paths = slices.DeleteFunc(paths, func(path string) bool { return filepath.Dir(path) == filepath.Dir(v.busy) })
	if len(paths) == 0 {
		return
	}
	path := paths[v.random.IntN(len(paths))]
	v.noteLossOf(path)
	if v.random.IntN(2) == 0 {
		must(v.t, os.Rename(path, v.freed))
	} else {
		must(v.t, os.Truncate(path, 0))
		time.Sleep(time.Millisecond)
		must(v.t, os.Chtimes(path, time.Now(), time.Now()))
	}
}

// noteLossOf records the lines that only one file has. Call it before that file is destroyed.
func (v *vandal) noteLossOf(path string) {
	left := v.linesOnDisk()
	lines := left[path]
	delete(left, path)
	lines = slices.DeleteFunc(lines, func(line string) bool { return len(pathsWith(left, line)) > 0 })
	for _, line := range lines {
		v.destroyed[line] = true
	}
	v.victims = append(v.victims, lines)
}

// afterLook checks what the source has reported about the victims, and notes what it has seen.
func (v *vandal) afterLook() {
	news := v.log.String()[v.logged:]
	var lost []string
	for _, c := range v.reader.tracker.lostCursors() {
		lost = append(lost, c.Path)
	}
	isLogged := func(path string) bool { return strings.Contains(news, "file="+path+" lines_read") }
	isLost := func(path string) bool { return slices.Contains(lost, path) }
	hasCause := false
	for _, lines := range v.victims {
		unread := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(v.out.lines, line) })
		// Nobody can report a file that was created and destroyed between two looks.
		if paths := pathsWith(v.seen, lines...); len(unread) > 0 && len(paths) > 0 && !slices.ContainsFunc(paths, isLogged) {
			v.t.Fatalf("%q vanished from %s without a warning\n%s", unread, paths, &v.log)
		}
		if paths := pathsWith(v.seen, unread...); len(paths) > 0 && !slices.ContainsFunc(paths, isLost) {
			v.t.Fatalf("the source had seen %q in %s, but reports no problem\n%s", unread, paths, &v.log)
		}
		hasCause = hasCause || len(unread) > 0
	}
	if strings.Contains(news, "before it was finished") && !hasCause {
		v.t.Fatalf("the source reports a problem although no line was lost\n%s", &v.log)
	}
	v.victims = nil
	v.logged = v.log.Len()
	v.seen = v.linesOnDisk()
	listed, err := v.reader.tracker.list()
	must(v.t, err)
	for path := range v.seen {
		if !slices.ContainsFunc(listed.files, func(f *diskFile) bool { return f.path == path }) {
			delete(v.seen, path)
		}
	}
}
