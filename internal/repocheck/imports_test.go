package repocheck

import (
	"slices"
	"strings"
	"testing"
)

// packages is a set of packages, relative to the module. A path that ends in "/..." covers a directory and everything
// below it.
type packages []string

func (set packages) contains(pkg string) bool {
	return slices.ContainsFunc(set, func(pattern string) bool {
		if root, ok := strings.CutSuffix(pattern, "/..."); ok {
			return strings.HasPrefix(pkg+"/", root+"/")
		}
		return pattern == pkg
	})
}

// requireOnDisk reports each path that covers no package. Otherwise, moving a package would exempt it from a rule.
func (set packages) requireOnDisk(t *testing.T, list string) {
	t.Helper()
	for _, pattern := range set {
		isCovered := func(f sourceFile) bool { return packages{pattern}.contains(f.pkg) }
		if !slices.ContainsFunc(sourceFiles(t), isCovered) {
			t.Errorf("there is no package %s: update the list %s", pattern, list)
		}
	}
}

// mayImport lists what the code in each top-level folder may import from the other folders.
var mayImport = map[string]packages{
	"stream":   {"topology/...", "state/...", "internal/..."},
	"topology": {"state", "internal/..."},
	"state":    {"internal/..."},
	"broker":   {"internal/..."},
	// A plan refers to the interfaces that users implement.
	"internal": {"state", "topology/serde", "topology/sink", "topology/source"},
}

// mayImportBroker lists the packages outside of broker that start one: program, the leat command and test support.
var mayImportBroker = packages{"stream/program", "internal/tool/cli", "stream/internal/testenv/...", "internal/testenv/..."}

// mayImportStream lists the packages outside of stream that run an app.
var mayImportStream = packages{"internal/testenv/tally"}

func TestImportsPointOneWay(t *testing.T) {
	t.Chdir(repositoryRoot)
	mayImportBroker.requireOnDisk(t, "mayImportBroker")
	mayImportStream.requireOnDisk(t, "mayImportStream")
	for _, f := range sourceFiles(t) {
		folder, _, _ := strings.Cut(f.pkg, "/")
		others, isLimited := mayImport[folder]
		if !isLimited {
			continue // main.go, the examples, the documentation and the benchmarks are users of Leat
		}
		allowed := append(packages{folder + "/..."}, others...)
		if mayImportBroker.contains(f.pkg) {
			allowed = append(allowed, "broker/...")
		}
		if mayImportStream.contains(f.pkg) {
			allowed = append(allowed, "stream/...", "topology/...")
		}
		for _, p := range imports(f) {
			if imported, ours := strings.CutPrefix(p, module+"/"); ours && !allowed.contains(imported) {
				t.Errorf("%s imports %s, but may only import %s: move what both need to internal, or pass it in",
					f.name, imported, strings.Join(allowed, ", "))
			}
		}
	}
}

// The engine may know what an app is, from package manifest, but not how a deploy changes one.
func TestEngineDoesNotImportTheDeployRules(t *testing.T) {
	requireEngineWithout(t, "stream/internal/lifecycle/deploy")
}

// Old formats are converted before the engine sees them.
func TestEngineDoesNotImportOldFormats(t *testing.T) {
	for _, pkg := range []string{"", "/legacy", "/rows"} {
		t.Run("upgrade"+pkg, func(t *testing.T) { requireEngineWithout(t, "stream/internal/lifecycle/upgrade"+pkg) })
	}
}

// requireEngineWithout fails if the engine or package manifest depends on the package with some rules.
func requireEngineWithout(t *testing.T, rules string) {
	t.Chdir(repositoryRoot)
	independent := packages{"stream/internal/engine/...", "stream/internal/manifest"}
	independent.requireOnDisk(t, "independent")
	packages{rules}.requireOnDisk(t, "rules")

	importers := map[string][]string{}
	for _, f := range sourceFiles(t) {
		for _, p := range imports(f) {
			if imported, ours := strings.CutPrefix(p, module+"/"); ours {
				importers[imported] = append(importers[imported], f.pkg)
			}
		}
	}
	chains := map[string]string{rules: rules} // how each package comes to depend on the rules
	for queue := []string{rules}; len(queue) > 0; queue = queue[1:] {
		for _, importer := range importers[queue[0]] {
			if chains[importer] != "" {
				continue
			}
			chains[importer] = importer + " -> " + chains[queue[0]]
			queue = append(queue, importer)
			if independent.contains(importer) {
				t.Errorf("%s: move what it needs to package manifest, or pass it in", chains[importer])
			}
		}
	}
	if chains["stream"] == "" {
		t.Errorf("the check is broken: it hasn't found that package stream depends on %s", rules)
	}
}
