package member

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/deploy"
)

// version tells people which program this process runs. The build alone is not enough, because flags can change the topology. Nor is the
// plan, because it does not show the functions.
func (m *Member) version() assign.Version {
	manifest, _ := deploy.NewManifest(m.cfg.Plan, m.cfg.App, nil).Encode() // the start has encoded it
	info, _ := debug.ReadBuildInfo()
	return assign.Version{Build: buildOf(cmp.Or(info, &debug.BuildInfo{})), Plan: fmt.Sprintf("%.4x", sha256.Sum256(manifest))}
}

// buildOf returns the version of the main module, and its commit unless the version has that.
func buildOf(info *debug.BuildInfo) string {
	text := cmp.Or(info.Main.Version, "(devel)")
	for _, s := range info.Settings {
		if commit := fmt.Sprintf("%.12s", s.Value); s.Key == "vcs.revision" && !strings.Contains(text, commit) {
			text += " " + commit
		}
	}
	return fmt.Sprintf("%.100s", text)
}
