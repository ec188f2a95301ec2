package repocheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/leatlog/leat"

// repositoryRoot is the working directory of every check. Each test enters it itself, because "go test" wouldn't notice
// a change of directory in TestMain, and would then reuse a cached result although the files have changed.
const repositoryRoot = "../.."

// onlyIn maps libraries to the packages that may import them.
var onlyIn = map[string][]string{
	"github.com/twmb/franz-go/pkg/kgo":        {"internal/kafka/client", "broker/internal/chaos", "benchmarks/competitors/corpus", "topology/source/kafkasource"},
	"github.com/twmb/franz-go/pkg/kadm":       {"internal/kafka/client", "internal/tool/cli", "internal/tool/inspect", "broker/internal/chaos", "topology/source/kafkasource"},
	"github.com/aws/aws-sdk-go-v2":            {"internal/bucket/s3bucket", "stream/awslogin"},
	"github.com/parquet-go/parquet-go":        {"topology/sink/archive/parquet"},
	"github.com/dgraph-io/badger/v4":          {"state/badger"},
	"github.com/twmb/avro":                    {"topology/serde/schema"},
	"github.com/hashicorp/memberlist":         {"broker/internal/net/gossip"},
	"github.com/jackc/pgx/v5":                 {"topology/sink/postgres", "topology/source/pgsource", "topology/internal/pgmap", "benchmarks/peers", "internal/testenv/pgtest"},
	"github.com/jackc/pglogrepl":              {"topology/source/pgsource"},
	"github.com/prometheus/client_golang/exp": {"stream/metrics"},
	"go.opentelemetry.io/proto":               {"stream/metrics"},
	"go.opentelemetry.io/otel":                {"stream/tracing", "examples/tickets"},
	"go.opentelemetry.io/contrib":             {"stream/tracing"},
	"github.com/nats-io/nats.go":              {"topology/source/natssource"},
	"go.etcd.io/raft/v3":                      {"broker/internal/cluster/quorum"},
}

// public are the packages that users import. docs/api records what they export.
var public = []string{
	"broker", "broker/brokertest", "broker/s3backup", "state", "state/badger", "state/memory", "state/statetest",
	"stream", "stream/awslogin", "stream/eventsource", "stream/gokastream", "stream/program", "stream/streamtest", "topology", "topology/serde",
	"stream/admin", "stream/console", "stream/maintenance", "stream/personal", "stream/report", "stream/tracing",
	"topology/serde/schema", "topology/debezium",
	"topology/sketch",
	"topology/source/file", "topology/source/httpsource", "topology/source/kafkasource", "topology/source/natssource", "topology/source/pgsource",
	"topology/source", "topology/source/sourcetest",
	"topology/rollup", "stream/metrics",
	"topology/sink", "topology/sink/postgres", "topology/sink/sinktest",
	"topology/sink/archive", "topology/sink/archive/parquet", "topology/sink/archive/s3archive",
}

// reachable are the packages that only Leat uses, but that can't be internal, because code in another folder imports them.
var reachable = []string{"broker/brokersim", "broker/offline", "stream/cli"}

var topLevel = []string{"stream", "state", "broker", "topology", "examples", "benchmarks", "internal", "docs"}

// sourceFile is a Go file that is not a test.
type sourceFile struct {
	name string // relative to the root, with slashes
	pkg  string // its folder
	ast  *ast.File
	set  *token.FileSet
}

// sourceFiles returns the source files of the module. The tests share them and must not change them.
func sourceFiles(t *testing.T) []sourceFile {
	t.Helper()
	files, err := parseOnce()
	if err != nil {
		t.Fatal(err)
	}
	if len(files) == 0 {
		t.Fatal("no source files found")
	}
	return files
}

var parseOnce = sync.OnceValues(parseSourceFiles)

func parseSourceFiles() ([]sourceFile, error) {
	var files []sourceFile
	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		ignored := strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata"
		if entry.IsDir() && name != "." && ignored {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		set := token.NewFileSet()
		parsed, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		files = append(files, sourceFile{name: name, pkg: path.Dir(name), ast: parsed, set: set})
		return nil
	})
	return files, err
}

func imports(f sourceFile) []string {
	var list []string
	for _, spec := range f.ast.Imports {
		if p, err := strconv.Unquote(spec.Path.Value); err == nil {
			list = append(list, p)
		}
	}
	return list
}

func TestLibrariesStayInTheirPackage(t *testing.T) {
	t.Chdir(repositoryRoot)
	for _, f := range sourceFiles(t) {
		for _, p := range imports(f) {
			for library, owners := range onlyIn {
				if (p == library || strings.HasPrefix(p, library+"/")) && !slices.Contains(owners, f.pkg) {
					t.Errorf("%s: imports %s, which only %s may", f.name, p, strings.Join(owners, ", "))
				}
			}
		}
	}
}

// The JSON fast path parses untrusted input. See docs/contributing/decisions/json.md.
func TestJSONFastPathUsesUnsafeInOneSmallFile(t *testing.T) {
	t.Chdir(repositoryRoot)
	const allowed, maxLines = "topology/internal/jsonplan/place.go", 80
	if lines := strings.Count(readText(t, allowed), "\n"); lines > maxLines {
		t.Errorf("%s has %d lines, want at most %d", allowed, lines, maxLines)
	}
	for _, f := range sourceFiles(t) {
		if f.pkg == path.Dir(allowed) && f.name != allowed && slices.Contains(imports(f), "unsafe") {
			t.Errorf("%s imports unsafe, which only %s may", f.name, allowed)
		}
	}
}

func TestOtherPackagesAreInternal(t *testing.T) {
	t.Chdir(repositoryRoot)
	for _, f := range sourceFiles(t) {
		folders := strings.Split(f.pkg, "/")
		isImportable := !slices.Contains(folders, "internal") && f.ast.Name.Name != "main"
		isIntended := slices.Contains(public, f.pkg) || slices.Contains(reachable, f.pkg) || folders[0] == "examples" || folders[0] == "benchmarks"
		if isImportable && !isIntended {
			t.Errorf("%s: users can import package %s, which is not public: move it below an internal directory", f.name, f.pkg)
		}
	}
}

func TestFilesAndFunctionsStaySmall(t *testing.T) {
	t.Chdir(repositoryRoot)
	for _, f := range sourceFiles(t) {
		if lines := f.set.Position(f.ast.End()).Line; lines > 1000 {
			t.Errorf("%s has %d lines; split it, a file holds one thing", f.name, lines)
		}
		for _, d := range f.ast.Decls {
			function, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			lines := f.set.Position(function.End()).Line - f.set.Position(function.Pos()).Line + 1
			if lines > 90 {
				t.Errorf("%s: %s has %d lines; split it", f.set.Position(function.Pos()), function.Name.Name, lines)
			}
		}
	}
}

func TestTopLevelDirectories(t *testing.T) {
	t.Chdir(repositoryRoot)
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") && !strings.HasSuffix(e.Name(), "-data") && !slices.Contains(topLevel, e.Name()) {
			t.Errorf("folder %s does not belong to the top level: %v", e.Name(), topLevel)
		}
	}
	for _, f := range sourceFiles(t) {
		if f.pkg == "." && f.name != "main.go" {
			t.Errorf("%s: the root holds main.go alone", f.name)
		}
		if lines := f.set.Position(f.ast.End()).Line; f.name == "main.go" && lines >= 150 {
			t.Errorf("main.go has %d lines; it stays under 150", lines)
		}
	}
}
