package file

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/bmatcuk/doublestar/v4"
)

// maxLinks limits the length of a chain of symbolic links.
const maxLinks = 16

func validatePattern(pattern string) error {
	slashed := filepath.ToSlash(pattern)
	if pattern == "" || !doublestar.ValidatePattern(slashed) || !doublestar.ValidatePathPattern(filepath.Dir(pattern)) {
		return fmt.Errorf("%q is not a valid file pattern: use a path, a pattern such as logs/*.log, or file.Stdin", pattern)
	}
	for element := range strings.SplitSeq(slashed, "/") {
		if element != "**" && strings.Contains(element, "**") {
			return fmt.Errorf("%q is not a valid file pattern: write ** between slashes to include subdirectories, as in logs/**/*.log, "+
				"or use a single *", pattern)
		}
	}
	return nil
}

// covers reports whether a path matches the pattern, or did so before it was rotated.
func (o options) covers(path string) bool {
	pattern := filepath.Clean(o.pattern)
	return matches(pattern, path) || matches(pattern, logOf(path))
}

var (
	// hiddenName matches the start of a name that begins with a dot, in a path with slashes.
	hiddenName = regexp.MustCompile(`(?:^|/)\.`)
	// alternatives matches a pattern's innermost {a,b}, with the text before and after it.
	alternatives = regexp.MustCompile(`^(|.*[^\\])\{([^{}]*)\}(.*)$`)
)

// isHidden reports whether a file or one of its directories is hidden.
func isHidden(path string) bool { return hiddenName.MatchString(filepath.ToSlash(path)) }

// matches reports whether a path matches a pattern. As in a shell, no wildcard matches the dot at the start of a name.
func matches(pattern, path string) bool {
	if isMatch := doublestar.PathMatchUnvalidated(pattern, path); !isMatch || !isHidden(path) {
		return isMatch
	}
	if parts := alternatives.FindStringSubmatch(pattern); parts != nil {
		return slices.ContainsFunc(strings.Split(parts[2], ","), func(choice string) bool { return matches(parts[1]+choice+parts[3], path) })
	}
	// Only a wildcard would also accept another character in place of the dot, or in front of it.
	isUnderWildcard := func(dot []int) bool {
		before, after := path[:dot[1]-1], path[dot[1]:]
		return doublestar.PathMatchUnvalidated(pattern, before+"\x00"+after) || doublestar.PathMatchUnvalidated(pattern, before+"\x00."+after)
	}
	return !slices.ContainsFunc(hiddenName.FindAllStringIndex(filepath.ToSlash(path), -1), isUnderWildcard)
}

// listing collects the files that a scan considers.
type listing struct {
	files []*diskFile
	// seen has the listed files by inode, so that a file with several names is listed once.
	seen map[uint64]fs.FileInfo
	// unreadable is the first error from a directory that couldn't be searched.
	unreadable error
	links      []link
}

// link is a symbolic link that the pattern covers.
type link struct{ target, log string }

// list returns the files to consider, in the order in which they are read unless event time decides.
func (t *tracker) list() (*listing, error) {
	l := &listing{seen: map[uint64]fs.FileInfo{}}
	pattern := filepath.Clean(t.pattern)
	includesRotated := t.follow && !t.table
	if includesRotated && filepath.Base(pattern) != "**" {
		pattern = filepath.Join(filepath.Dir(pattern), "{*,.*}")
	}
	paths, err := l.glob(pattern)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		switch {
		case isHidden(path) && !t.covers(path): // a glob lets [a-z.] match a leading dot
		case !includesRotated:
			err = l.add(path, logOf(path), stageOf(path))
		case t.covers(path):
			err = l.addWithTarget(path)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, from := range l.links { // after all targets, because one link's other date can be another link's target
		if err := l.addOtherDates(from, t.covers); err != nil {
			return nil, err
		}
	}
	if l.unreadable != nil {
		l.addKnown(t.cursors)
	}
	if !includesRotated {
		return l, nil
	}
	for _, c := range t.cursors {
		if c.Absence == present && !c.isEmpty() && !t.isExcluded(c) {
			l.addRenamed(c, t.covers)
		}
	}
	slices.SortFunc(l.files, oldestFirst)
	return l, nil
}

func (l *listing) glob(pattern string) ([]string, error) {
	opts := []doublestar.GlobOption{doublestar.WithNoHidden()}
	if strings.Contains(pattern, "**") {
		opts = append(opts, doublestar.WithNoFollow()) // links to directories can form a loop
	}
	paths, err := doublestar.FilepathGlob(pattern, append(opts, doublestar.WithFailOnIOErrors())...)
	if err == nil {
		return paths, nil
	}
	l.noteUnreadable(err)
	return doublestar.FilepathGlob(pattern, opts...)
}

func (l *listing) noteUnreadable(err error) {
	failed, _ := errors.AsType[*fs.PathError](err)
	isReserved := failed != nil && filepath.Base(failed.Path) == "lost+found" // only root can read it, on every ext4 volume
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !isReserved {
		l.unreadable = cmp.Or(l.unreadable, err)
	}
}

func (l *listing) readDir(dir string) []fs.DirEntry {
	entries, err := os.ReadDir(dir)
	l.noteUnreadable(err)
	return entries
}

// add lists the file at a path. It returns errRotated if the path no longer exists.
func (l *listing) add(path, log string, stage stage) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Readlink(path); err != nil { // a dangling link is harmless
			return errRotated
		}
	case err != nil:
		l.files = append(l.files, &diskFile{path: path, log: log, stage: stage, findings: &findings{}, failure: err})
	case !info.IsDir() && !os.SameFile(info, l.seen[inodeOf(info)]):
		l.seen[inodeOf(info)] = info
		l.files = append(l.files, newDiskFile(path, log, stage, info))
	}
	return nil
}

// addKnown lists the files that were present before, if they aren't listed yet. So a file in a directory that can't be searched
// counts as failing, and not as deleted.
func (l *listing) addKnown(cursors []*cursor) {
	listed := map[string]bool{}
	for _, f := range l.files {
		listed[f.path] = true
	}
	for _, c := range cursors {
		if c.Absence == present && !listed[c.Path] {
			_ = l.add(c.Path, c.log(), c.Stage) // it only fails if the file is really gone
		}
	}
}

// addWithTarget lists a file. If the path is a symbolic link, it lists the link's target and the target's rotated copies
// instead. For example, the kubelet links /var/log/containers/NAME.log to /var/log/pods/DIR/0.log, and rotates 0.log.
func (l *listing) addWithTarget(path string) error {
	log := logOf(path)
	target := targetOf(path)
	if target == path {
		return l.add(path, log, stageOf(path))
	}
	dir, name := filepath.Split(target)
	for _, e := range l.readDir(cmp.Or(dir, ".")) {
		var err error
		if e.Name() == name {
			err = l.add(target, log, stageOf(path))
		} else if strings.HasPrefix(e.Name(), name[:1]) && logOf(e.Name()) == name {
			err = l.add(dir+e.Name(), log, stageOf(e.Name()))
		}
		if err != nil {
			return err
		}
	}
	l.links = append(l.links, link{target: target, log: log})
	return nil
}

// addOtherDates lists the previous targets of a link that its writer points at a new dated file each day, as cronolog does.
// It leaves out the files that the pattern covers, because they are listed under their own names.
func (l *listing) addOtherDates(from link, covers func(path string) bool) error {
	pattern, ok := anyDatePattern(from.target)
	if !ok {
		return nil
	}
	paths, err := l.glob(pattern)
	if err != nil {
		return err
	}
	for _, path := range paths {
		if path == from.target || covers(path) {
			continue
		}
		if err := l.add(path, from.log, max(stageOf(path), rotated)); err != nil {
			return err
		}
	}
	return nil
}

// targetOf follows symbolic links. Unlike filepath.EvalSymlinks, it works while the target is being rotated and doesn't exist.
func targetOf(path string) string {
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			dir := filepath.Dir(path)
			if resolved, err := filepath.EvalSymlinks(dir); err == nil && strings.HasPrefix(target, "..") {
				dir = resolved // the parent of a linked directory isn't the link's parent
			}
			target = filepath.Join(dir, target)
		}
		path = filepath.Clean(target)
	}
	return path
}

// addRenamed lists a cursor's file if it is still in its directory, but under a name that the pattern doesn't cover.
// It also finds a file that was rotated to a covered name just after its directory was listed.
func (l *listing) addRenamed(c *cursor, covers func(path string) bool) {
	if c.Stamp.Inode == 0 || l.seen[c.Stamp.Inode] != nil {
		return
	}
	addIfSame := func(path string, stage stage) bool {
		info, err := os.Lstat(path)
		if err != nil || !info.Mode().IsRegular() || inodeOf(info) != c.Stamp.Inode {
			return false
		}
		f := newDiskFile(path, c.log(), stage, info)
		if covers(path) {
			f.log = logOf(path)
		} else {
			f.outsidePattern = !slices.Contains(l.links, link{target: logOf(path), log: f.log})
		}
		l.seen[f.stamp.Inode] = info
		l.files = append(l.files, f)
		return true
	}
	stage := c.Stage
	if slices.ContainsFunc(l.files, func(f *diskFile) bool { return f.log == c.log() && f.stage == live }) {
		stage = max(stage, rotated) // the log's link points at another file now
	}
	if addIfSame(c.Path, stage) {
		return
	}
	dir := filepath.Dir(c.Path)
	for _, e := range l.readDir(dir) {
		if addIfSame(filepath.Join(dir, e.Name()), max(c.Stage, rotated)) {
			return
		}
	}
}

// oldestFirst orders files by name, but puts the rotated copies of a file before it, in the order in which they were written.
func oldestFirst(a, b *diskFile) int {
	liveLast := cmp.Compare(min(b.stage, rotated), min(a.stage, rotated))
	higherNumberFirst := cmp.Compare(b.path, a.path) // app.log.2 is older than app.log.1
	return cmp.Or(cmp.Compare(a.log, b.log), liveLast, cmp.Compare(a.stamp.Modified, b.stamp.Modified), higherNumberFirst)
}
