package rollupinfo

// Rule describes a rule of a metrics rollup, so that a comparison can say what an edit will do. No edit is refused, because the
// operator adapts its state.
type Rule struct {
	Name string `json:"name"`
	// Series is a human-readable description of the rule's groups. Version changes whenever an edit could move a series
	// to a different group.
	Series  string `json:"series"`
	Version string `json:"version"`
	// Relabeling changes whenever the relabeling of the rule's results changes.
	Relabeling string       `json:"relabeling,omitempty"`
	FromZero   bool         `json:"from_zero,omitempty"`
	Results    []RuleResult `json:"results"`
}

// RuleResult describes one of a rule's outputs.
type RuleResult struct {
	// Name may contain the placeholder {metric}. Meaning names the output and its window length.
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
}
