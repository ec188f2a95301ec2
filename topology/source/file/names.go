package file

import (
	"path/filepath"
	"regexp"
	"strings"
)

// Names never prove that two files are the same. They decide which files are listed, and which ones are worth comparing.

// rotationMark matches what rotation adds to the name app.log: app.log.1, app.log-20260131, app.log.2026-01-31.0,
// app.log.20260131-140500.tmp or app-2026-01-31T14-05-00.000.log.
var rotationMark = regexp.MustCompile(
	`(?:\.\d{1,4}|[.-]\d{4}-?\d\d-?\d\d[-_.T\d]*(?:\.tmp)?|-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}(\.\w+))$`)

// logOf returns the path that a file had before it was rotated or compressed.
func logOf(path string) string {
	return rotationMark.ReplaceAllString(strings.TrimSuffix(path, ".gz"), "$1")
}

// serialNumber matches the numbers that tell the files of a series apart, as in app-2026-01-31.log and app.1.log.
var serialNumber = regexp.MustCompile(`[-_./]\d[T\d]*`)

func seriesOf(path string) string {
	return serialNumber.ReplaceAllString(strings.TrimSuffix(path, ".gz"), "")
}

// extends reports whether a file's name is the original's name with a suffix, as in app.log.old, or with a number before
// the extension, as in app-1.log. The directories don't matter, because rotation can move files to an archive.
func extends(path, original string) bool {
	name := filepath.Base(path)
	original = filepath.Base(original)
	extension := filepath.Ext(original)
	added, found := strings.CutPrefix(name, strings.TrimSuffix(original, extension))
	if !found {
		return false
	}
	startsWithSeparator := func(s string) bool { return len(s) > 1 && strings.ContainsRune(".-_", rune(s[0])) }
	if suffix, found := strings.CutPrefix(added, extension); found {
		return startsWithSeparator(suffix)
	}
	isNumber := startsWithSeparator(added) && '0' <= added[1] && added[1] <= '9'
	return isNumber && strings.Contains(added, extension)
}

// stage is a step in the life of a log file.
type stage int

const (
	live stage = iota
	rotated
	compressed
)

func stageOf(path string) stage {
	switch {
	case strings.HasSuffix(path, ".gz"):
		return compressed
	case rotationMark.MatchString(path):
		return rotated
	}
	return live
}
