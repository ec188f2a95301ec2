package cli

import "testing"

func TestRollupChecksItsOptions(t *testing.T) {
	const file = "../../../docs/guides/metrics-rules.yaml"
	runLocally(t, rollupCommand(), "", file, "--check", "--bootstrap", "nowhere:9092")
	runLocally(t, rollupCommand(), "not defined: -boostrap", file, "--check", "--boostrap", "nowhere:9092")
	runLocally(t, rollupCommand(), "leave out --reset", file, "--drain", "--reset", "--check")
}
