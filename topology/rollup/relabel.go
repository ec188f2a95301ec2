package rollup

import (
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan/metric"
)

// Relabel is a step that rewrites a series' labels or drops the series. The fields and defaults are the same as in a
// Prometheus relabel_config. A step can't change a series' tenant, and a series that loses its metric name is dropped.
type Relabel struct {
	// Action is replace (the default), keep, drop, keepequal, dropequal, hashmod, labelmap, labeldrop, labelkeep, lowercase or uppercase.
	Action string `json:",omitempty"`
	// The step's input is the values of SourceLabels, joined by Separator. Separator defaults to ";".
	SourceLabels []string `json:",omitempty"`
	Separator    *string  `json:",omitempty"`
	// Regex must match the entire input. For labelmap, labeldrop and labelkeep, it is matched against label names
	// instead. It defaults to "(.*)".
	Regex string `json:",omitempty"`
	// TargetLabel is set to Replacement, in which $1 refers to the first capture group in Regex. Replacement defaults to
	// "$1". If the result is empty, the label is removed.
	TargetLabel string  `json:",omitempty"`
	Replacement *string `json:",omitempty"`
	// Modulus is the modulus for the hashmod action.
	Modulus uint64 `json:",omitempty"`
}

// relabeler is a list of steps with their defaults filled in. We don't use Prometheus's implementation, because it
// would add hundreds of module requirements to every program that uses Leat.
type relabeler []relabelStep

type relabelStep struct {
	Relabel
	pattern *regexp.Regexp
}

var (
	actionsWithTarget = []string{"replace", "keepequal", "dropequal", "hashmod", "lowercase", "uppercase"}
	relabelActions    = slices.Concat(actionsWithTarget, []string{"keep", "drop", "labelmap", "labeldrop", "labelkeep"})
)

func newRelabeler(steps []Relabel) (r relabeler, err error) {
	for i, s := range steps {
		s.Action = strings.ToLower(cmp.Or(s.Action, "replace"))
		s.Regex = cmp.Or(s.Regex, "(.*)")
		s.Separator = cmp.Or(s.Separator, new(";"))
		s.Replacement = cmp.Or(s.Replacement, new("$1"))
		step := relabelStep{Relabel: s}
		if _, err = regexp.Compile(s.Regex); err == nil { // compile it without anchors first, so that errors show the user's own text
			step.pattern, err = regexp.Compile("^(?s:" + s.Regex + ")$")
		}
		if err = cmp.Or(err, s.check()); err != nil {
			return nil, fmt.Errorf("step %d of the relabeling: %w", i+1, err)
		}
		r = append(r, step)
	}
	return r, nil
}

func (s *Relabel) check() error {
	switch {
	case !slices.Contains(relabelActions, s.Action):
		return fmt.Errorf("the action %q is unknown: use one of %v", s.Action, relabelActions)
	case slices.Contains(actionsWithTarget, s.Action) && s.TargetLabel == "":
		return fmt.Errorf("the action %s has no target label: give it one", s.Action)
	case s.Action == "hashmod" && s.Modulus == 0:
		return errors.New("the action hashmod has no modulus: give it one")
	case strings.HasPrefix(s.Action, "label") && (len(s.SourceLabels) > 0 || s.TargetLabel != ""):
		return fmt.Errorf("the action %s applies its regex to the names of all labels: remove the source labels and the target label", s.Action)
	}
	return nil
}

// String returns a representation that can be used to compare relabelers.
func (r relabeler) String() string {
	if len(r) == 0 {
		return ""
	}
	text, _ := json.Marshal([]relabelStep(r)) // can't fail, because the exported fields are strings and numbers
	return string(text)
}

// apply returns the labels after all steps, or "" if the series is dropped.
func (r relabeler) apply(labels metric.Labels) metric.Labels {
	if len(r) == 0 {
		return labels
	}
	m := maps.Collect(labels.All())
	for i := range r {
		if !r[i].apply(m) {
			return ""
		}
		maps.DeleteFunc(m, func(name, value string) bool { return name == "" || value == "" })
	}
	m[metric.TenantLabel] = labels.Get(metric.TenantLabel)
	if m[metric.NameLabel] == "" {
		return ""
	}
	return metric.FromMap(m)
}

// apply modifies labels in place, and reports whether the series is kept.
func (s *relabelStep) apply(labels map[string]string) bool {
	var values []string
	for _, name := range s.SourceLabels {
		values = append(values, labels[name])
	}
	input := strings.Join(values, *s.Separator)
	switch s.Action {
	case "keep", "drop":
		return s.pattern.MatchString(input) == (s.Action == "keep")
	case "keepequal", "dropequal":
		return (labels[s.TargetLabel] == input) == (s.Action == "keepequal")
	case "labelkeep", "labeldrop":
		maps.DeleteFunc(labels, func(name, _ string) bool { return s.pattern.MatchString(name) == (s.Action == "labeldrop") })
	case "lowercase":
		labels[s.TargetLabel] = strings.ToLower(input)
	case "uppercase":
		labels[s.TargetLabel] = strings.ToUpper(input)
	case "hashmod":
		sum := md5.Sum([]byte(input))
		labels[s.TargetLabel] = strconv.FormatUint(binary.BigEndian.Uint64(sum[8:])%s.Modulus, 10)
	case "labelmap":
		before := maps.Clone(labels)
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if s.pattern.MatchString(name) {
				labels[s.pattern.ReplaceAllString(name, *s.Replacement)] = before[name]
			}
		}
	default:
		if groups := s.pattern.FindStringSubmatchIndex(input); groups != nil {
			labels[string(s.pattern.ExpandString(nil, s.TargetLabel, input, groups))] = string(s.pattern.ExpandString(nil, *s.Replacement, input, groups))
		}
	}
	return true
}
