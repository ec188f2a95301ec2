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

const gzipExtension = ".gz"

func compressedName(path string) string   { return path + gzipExtension }
func uncompressedName(path string) string { return strings.TrimSuffix(path, gzipExtension) }

// logOf returns the path that a file had before it was rotated or compressed.
func logOf(path string) string {
	return rotationMark.ReplaceAllString(uncompressedName(path), "$1")
}

var (
	// dateMark matches a date in a path, possibly with a time: app-20260131.log, 2026/01/31/app.log or app.log.2026-01-31-14.
	dateMark = regexp.MustCompile(`20\d\d[-_./]?[01]\d[-_./]?[0-3]\d(?:[-_T/]?\d\d){0,3}`)
	digit    = regexp.MustCompile(`\d`)
	wildcard = regexp.MustCompile(`[*[{}]`)
)

// anyDatePattern returns a pattern for the paths that differ from the given one only in their date, or by being compressed.
// It returns false if the path has no date.
func anyDatePattern(path string) (pattern string, ok bool) {
	if !dateMark.MatchString(path) {
		return "", false
	}
	literal := wildcard.ReplaceAllString(path, "?") // Windows has no way to escape them
	anyDate := dateMark.ReplaceAllStringFunc(literal, func(date string) string { return digit.ReplaceAllString(date, "[0-9]") })
	return anyDate + "{," + gzipExtension + "}", true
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
	case strings.HasSuffix(path, gzipExtension):
		return compressed
	case rotationMark.MatchString(path):
		return rotated
	}
	return live
}
