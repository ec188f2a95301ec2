package cli

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/clitest"
)

func TestRollupChecksItsOptions(t *testing.T) {
	const file = "../../docs/guides/metrics-rules.yaml"
	clitest.RunLocally(t, rollupCommand(), "", file, "--check", "--bootstrap", "nowhere:9092")
	clitest.RunLocally(t, rollupCommand(), "not defined: -boostrap", file, "--check", "--boostrap", "nowhere:9092")
	clitest.RunLocally(t, rollupCommand(), "leave out --reset", file, "--drain", "--reset", "--check")
}
