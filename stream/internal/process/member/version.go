package member

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// version identifies the running program for display. It needs both the build and the plan: flags can change the
// topology within one build, and the plan doesn't reflect changes inside functions.
func (m *Member) version() assign.Version {
	manifest, _ := manifest.New(m.cfg.Plan, m.cfg.App, nil).Encode() // can't fail: the same manifest was encoded at startup
	info, _ := debug.ReadBuildInfo()
	return assign.Version{Build: buildOf(cmp.Or(info, &debug.BuildInfo{})), Plan: fmt.Sprintf("%.4x", sha256.Sum256(manifest))}
}

// buildOf returns the main module's version, followed by the commit if the version doesn't already include it.
func buildOf(info *debug.BuildInfo) string {
	text := cmp.Or(info.Main.Version, "(devel)")
	for _, s := range info.Settings {
		if commit := fmt.Sprintf("%.12s", s.Value); s.Key == "vcs.revision" && !strings.Contains(text, commit) {
			text += " " + commit
		}
	}
	return fmt.Sprintf("%.100s", text)
}
