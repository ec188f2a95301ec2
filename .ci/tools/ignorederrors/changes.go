package main

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// position names a line in the working tree.
type position struct {
	file string // relative to the repository's root, with slashes
	line int    // counted from 1
}

// changedLine is an added or a removed line. Only an added line has a line number.
type changedLine struct {
	position
	text string
}

// changes is the difference between the Go files in a commit and those in the working tree.
type changes struct{ added, removed []changedLine }

// goFiles selects the files to check. Go files in testdata may be programs for older releases, which don't compile here.
var goFiles = []string{"--", "*.go", ":(exclude,glob)**/testdata/**"}

func changesSince(root, commit string) (changes, error) {
	if _, err := git(root, "cat-file", "-e", commit+"^{commit}"); err != nil {
		return changes{}, fmt.Errorf("commit %s is missing: if this clone is shallow, run git fetch --unshallow: %w", commit, err)
	}
	diff, err := git(root, append([]string{"diff-index", "--patch", "--unified=0", "--no-prefix", commit}, goFiles...)...)
	if err != nil {
		return changes{}, err
	}
	c, err := parseDiff(diff)
	if err != nil {
		return changes{}, err
	}

	untracked, err := git(root, append([]string{"ls-files", "--others", "--exclude-standard"}, goFiles...)...)
	if err != nil {
		return changes{}, err
	}
	for file := range strings.Lines(untracked) {
		file = strings.TrimSuffix(file, "\n")
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return changes{}, err
		}
		for i, text := range strings.Split(string(source), "\n") {
			c.added = append(c.added, changedLine{position{file, i + 1}, text})
		}
	}
	return c, nil
}

// hunkHeader captures the number of a hunk's first line in the new file.
var hunkHeader = regexp.MustCompile(`^@@ \S+ \+(\d+)`)

// parseDiff reads a diff without context, path prefixes and renames.
func parseDiff(diff string) (changes, error) {
	var c changes
	var next position
	inHunk := false
	for line := range strings.SplitSeq(diff, "\n") {
		hunk := hunkHeader.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "diff "):
			inHunk = false
		case hunk != nil:
			first, err := strconv.Atoi(hunk[1])
			if err != nil {
				return changes{}, err
			}
			next.line = first
			inHunk = true
		case !inHunk && strings.HasPrefix(line, "+++ ") && line != "+++ /dev/null":
			next.file = strings.TrimSpace(line[len("+++ "):])
		case !inHunk && strings.HasPrefix(line, "--- "):
			next.file = strings.TrimSpace(line[len("--- "):])
		case inHunk && strings.HasPrefix(line, "+"):
			c.added = append(c.added, changedLine{next, line[1:]})
			next.line++
		case inHunk && strings.HasPrefix(line, "-"):
			c.removed = append(c.removed, changedLine{position{file: next.file}, line[1:]})
		}
	}
	return c, nil
}

// newLines returns the added lines that haven't merely moved. Each removed line accounts for one added line with the same
// [wording], so a copy of old code is new.
func (c changes) newLines() map[position]bool {
	packages := map[string]bool{}
	for _, line := range slices.Concat(c.added, c.removed) {
		packages[path.Base(path.Dir(line.file))] = true
	}
	anywhere := func(l changedLine) string { return wording(l.text, packages) }
	// Moves within a file are matched first, so that another file's new line can't take their place.
	withinFile := func(l changedLine) string { return l.file + "\n" + anywhere(l) }
	fresh := map[position]bool{}
	for _, line := range c.withoutPairs(withinFile).withoutPairs(anywhere).added {
		fresh[line.position] = true
	}
	return fresh
}

// withoutPairs drops each added line together with a removed line that has the same key.
func (c changes) withoutPairs(key func(changedLine) string) changes {
	return changes{added: subtract(c.added, c.removed, key), removed: subtract(c.removed, c.added, key)}
}

func subtract(lines, others []changedLine, key func(changedLine) string) []changedLine {
	unpaired := map[string]int{}
	for _, line := range others {
		unpaired[key(line)]++
	}
	var rest []changedLine
	for _, line := range lines {
		if k := key(line); unpaired[k] > 0 {
			unpaired[k]--
		} else {
			rest = append(rest, line)
		}
	}
	return rest
}

var qualifierOrSpace = regexp.MustCompile(`\w+\.|\s+`)

// wording reduces a line to what stays the same if it, or a function that it calls, moves from one of the packages to
// another. Such a move changes the qualifiers, and exports names.
func wording(line string, packages map[string]bool) string {
	return strings.ToLower(qualifierOrSpace.ReplaceAllStringFunc(line, func(match string) string {
		if name, isQualifier := strings.CutSuffix(match, "."); isQualifier && !packages[name] {
			return match
		}
		return ""
	}))
}

func git(dir string, arguments ...string) (string, error) {
	command := exec.Command("git", append([]string{"-C", dir, "-c", "core.quotePath=false"}, arguments...)...)
	var complaint strings.Builder
	command.Stderr = &complaint
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", arguments[0], err, strings.TrimSpace(complaint.String()))
	}
	return string(out), nil
}
