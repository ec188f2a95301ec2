package rollupinfo

// Rule describes a rule of a metrics rollup, so that a comparison can say what an edit will do. No edit is refused, because the
// operator adapts its state.
type Rule struct {
	Name string `json:"name"`
	// Series describes the groups for people. Version differs if the group of a series can.
	Series  string `json:"series"`
	Version string `json:"version"`
	// Relabeling differs if that of the results does.
	Relabeling string       `json:"relabeling,omitempty"`
	FromZero   bool         `json:"from_zero,omitempty"`
	Results    []RuleResult `json:"results"`
}

// RuleResult is one kind of results of a rule.
type RuleResult struct {
	// Name can contain {metric}. Meaning has the output and the length of the window.
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
}
