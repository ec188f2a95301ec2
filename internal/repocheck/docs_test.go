package repocheck

// These tests keep the documents true. They only read files, so they take a moment. The code that the documents show is
// compiled and run by the tests of the packages from which it is taken. docs/contributing/style.md explains the rules.

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// filesWithSuffix returns the contents of the module's matching files, keyed by slash-separated path.
func filesWithSuffix(t *testing.T, suffix string) map[string]string {
	t.Helper()
	files := map[string]string{}
	ignored := func(dir string) bool { return dir[0] == '.' || dir == "testdata" || dir == "results" }
	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && ignored(entry.Name()):
			return filepath.SkipDir
		case strings.HasSuffix(name, suffix):
			files[filepath.ToSlash(name)] = readText(t, name)
		}
		return nil
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d files *%s: %v", len(files), suffix, err)
	}
	return files
}

var (
	// goBlock matches a Go code block and the preceding comment, which names the source file and the start of each
	// excerpt.
	goBlock   = regexp.MustCompile("(?ms)^(?:<!-- code: (\\S+)([^\n]*) -->\n)?```go\n(.*?)^```$")
	codeBlock = regexp.MustCompile("(?ms)^<!-- code: [^\n]*$|^```.*?^```$|^\n(?:    [^\n]*\n)+")
)

// prose returns a document without its blocks of code and commands.
func prose(document string) string { return codeBlock.ReplaceAllString(document, "\n") }

func TestDocsShowRealYAML(t *testing.T) {
	t.Chdir(repositoryRoot)
	yamlBlock := regexp.MustCompile("(?ms)^<!-- code: (\\S+) -->\n```yaml\n(.*?)^```$")
	for name, document := range filesWithSuffix(t, ".md") {
		for _, m := range yamlBlock.FindAllStringSubmatch(document, -1) {
			if m[2] != readText(t, m[1]) {
				t.Errorf("%s differs from %s: copy the file into its block", name, m[1])
			}
		}
	}
}

func TestDocsShowRealCode(t *testing.T) {
	t.Chdir(repositoryRoot)
	quoted := regexp.MustCompile(`"([^"]+)"`)
	looksLikeGo := regexp.MustCompile(`.*( := |\b(topology|stream|program)\.[A-Z]\w*\().*`)
	for name, document := range filesWithSuffix(t, ".md") {
		fresh := goBlock.ReplaceAllStringFunc(document, func(block string) string {
			m := goBlock.FindStringSubmatch(block)
			if m[1] == "" {
				t.Errorf("%s: name the source of this block with <!-- code: FILE \"beginning\" -->:\n%s", name, block)
				return block
			}
			source := readText(t, m[1])
			var parts []string
			for _, beginning := range quoted.FindAllStringSubmatch(m[2], -1) {
				part, err := paragraph(source, beginning[1])
				if err != nil {
					t.Errorf("%s: %s: %v", name, m[1], err)
					return block
				}
				parts = append(parts, part)
			}
			if parts != nil {
				source = strings.Join(parts, "\n")
			}
			return strings.TrimSuffix(block, m[3]+"```") + source + "```"
		})
		if fresh != document && os.Getenv("LEAT_UPDATE_DOCS") == "" {
			t.Errorf("%s shows code that has changed: run LEAT_UPDATE_DOCS=1 go test ./internal/repocheck -run Docs, and read the text around it", name)
		} else if fresh != document {
			if err := os.WriteFile(name, []byte(fresh), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		for _, block := range codeBlock.FindAllString(goBlock.ReplaceAllString(document, ""), -1) {
			if line := looksLikeGo.FindString(block); line != "" {
				t.Errorf("%s: nothing compiles this line, so take it from a file:\n%s", name, line)
			}
		}
	}
}

// paragraph returns the unindented excerpt of source that starts with beginning, including its comment. The excerpt
// ends with the enclosing block, or at the first blank line outside a nested block.
func paragraph(source, beginning string) (string, error) {
	lines := strings.Split(source, "\n")
	begins := func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), beginning) }
	first := slices.IndexFunc(lines, begins)
	if first < 0 || slices.ContainsFunc(lines[first+1:], begins) {
		return "", fmt.Errorf("exactly one line must begin with %q", beginning)
	}
	indent, _, _ := strings.Cut(lines[first], beginning)
	continues := func(i int) bool {
		if lines[i] == "" {
			return i+1 < len(lines) && strings.HasPrefix(lines[i+1], indent+"\t")
		}
		return strings.HasPrefix(lines[i], indent)
	}
	for first > 0 && strings.HasPrefix(lines[first-1], indent+"//") {
		first--
	}
	var b strings.Builder
	for i := first; i < len(lines) && continues(i); i++ {
		b.WriteString(strings.TrimPrefix(lines[i], indent) + "\n")
	}
	return b.String(), nil
}

func TestDocsParagraph(t *testing.T) {
	const source = "// f is short.\nfunc f() {\n\ta := 1\n\ta++\n\n\tif a > 0 {\n\t\tg()\n\n\t\tg()\n\t}\n}\n\nvar b int\n"
	for beginning, want := range map[string]string{
		"func f": strings.TrimSuffix(source, "\nvar b int\n"),
		"a :=":   "a := 1\na++\n",
		"if a":   "if a > 0 {\n\tg()\n\n\tg()\n}\n",
		"var b":  "var b int\n",
		"g()":    "", // twice
		"h()":    "", // never
	} {
		if got, err := paragraph(source, beginning); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q (%v), want %q", beginning, got, err, want)
		}
	}
}

// link is a relative link of a document.
type link struct{ file, anchor string }

func links(name, document string) (list []link) {
	for _, m := range regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`).FindAllStringSubmatch(prose(document), -1) {
		file := name
		if m[1] != "" {
			file = path.Join(path.Dir(name), m[1])
		}
		list = append(list, link{file, m[2]})
	}
	return list
}

// anchors returns the anchors that GitHub gives to the headings of a document.
func anchors(document string) (list []string) {
	punctuation := regexp.MustCompile(`[^\w -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(prose(document), -1) {
		list = append(list, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return list
}

func TestDocsHaveNoBrokenLinks(t *testing.T) {
	t.Chdir(repositoryRoot)
	documents := filesWithSuffix(t, ".md")
	headings := map[string][]string{}
	for name, document := range documents {
		headings[name] = anchors(document)
	}
	for name, document := range documents {
		for _, l := range links(name, document) {
			if _, err := os.Stat(l.file); err != nil {
				t.Errorf("%s: broken link: %v", name, err)
			} else if l.anchor != "" && !slices.Contains(headings[l.file], l.anchor) {
				t.Errorf("%s: broken link: %s has no heading #%s", name, l.file, l.anchor)
			}
		}
	}
}

// The index lists every page. Only the decisions have a list of their own.
func TestDocsAreInTheIndex(t *testing.T) {
	t.Chdir(repositoryRoot)
	documents := filesWithSuffix(t, ".md")
	listed := map[string]bool{"docs/README.md": true}
	for _, index := range []string{"docs/README.md", "docs/contributing/decisions/README.md"} {
		for _, l := range links(index, documents[index]) {
			listed[l.file] = true
		}
	}
	for name := range documents {
		if strings.HasPrefix(name, "docs/") && !listed[name] {
			t.Errorf("add %s to docs/README.md", name)
		}
	}
}

// Prose such as `stream.Read` or `Config.StateDir` must not outlive the API that it names.
func TestDocsNameAPIThatExists(t *testing.T) {
	t.Chdir(repositoryRoot)
	api := map[string]string{}
	for _, pkg := range []string{"topology", "topology-serde", "stream", "stream-program", "stream-streamtest"} {
		api[pkg[strings.Index(pkg, "-")+1:]] = readText(t, "docs/api/"+pkg+".txt")
	}
	api["Config"] = api["stream"] + readText(t, "docs/api/broker.txt")
	mention := regexp.MustCompile("`(topology|serde|stream|program|streamtest|Config)((?:\\.[A-Z]\\w*)+)")
	for name, document := range filesWithSuffix(t, ".md") {
		if name == "CHANGELOG.md" { // it also says what was removed
			continue
		}
		for _, m := range mention.FindAllStringSubmatch(prose(document), -1) {
			for word := range strings.SplitSeq(m[2][1:], ".") {
				if !regexp.MustCompile(`[ .]` + word + `\b`).MatchString(api[m[1]]) {
					t.Errorf("%s names %s%s, which is not in docs/api", name, m[1], m[2])
				}
			}
		}
	}
}

// Users want to know what Leat does, and not which test shows it. That evidence is collected in docs/guarantees.md.
func TestDocsNameTestsOnlyAsGuarantees(t *testing.T) {
	t.Chdir(repositoryRoot)
	declared := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w*)\(`)
	tests := map[string]bool{}
	for _, source := range filesWithSuffix(t, "_test.go") {
		for _, m := range declared.FindAllStringSubmatch(source, -1) {
			tests[m[1]] = true
		}
	}
	mention := regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)
	for name, document := range filesWithSuffix(t, ".md") {
		for _, test := range mention.FindAllString(prose(document), -1) {
			switch name {
			case "docs/reference/compatibility.md": // It has the results of the test suites of other projects.
			case "docs/guarantees.md", "CONTRIBUTING.md": // The second one says which tests to extend.
				if !tests[test] {
					t.Errorf("%s names %s, which is no test", name, test)
				}
			default:
				t.Errorf("%s names %s: move the evidence to docs/guarantees.md", name, test)
			}
		}
	}
}

// The module, its releases and its image are not published, so all commands must work from a clone. Remove the first check
// when they are.
func TestDocsWorkFromAClone(t *testing.T) {
	t.Chdir(repositoryRoot)
	published := regexp.MustCompile(`leatlog/leat(\S*@|/releases|\.git|:v)|pkg\.go\.dev/github\.com/leatlog`)
	for _, suffix := range []string{".md", ".yaml"} {
		for name, document := range filesWithSuffix(t, suffix) {
			if found := published.FindString(document); found != "" {
				t.Errorf("%s has %q, which is not published: use the clone", name, found)
			}
			for _, context := range regexp.MustCompile(`(?m)^ +build: (\S+)$`).FindAllStringSubmatch(document, -1) {
				if _, err := os.Stat(path.Join(path.Dir(name), context[1], "Dockerfile")); err != nil {
					t.Errorf("%s cannot build its image: %v", name, err)
				}
			}
		}
	}
}
