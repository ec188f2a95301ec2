package peers

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// saveReport writes results as JSON, SVG and Markdown.
func saveReport(dir string, all results) error {
	text := strings.Join([]string{"![Results](results.svg)\n", describeSetups(all), weakPoints(all), table(all)}, "\n")
	return saveFiles(filepath.Join(dir, "results"), all, chart(all), text)
}

func saveFiles(name string, all results, svg, markdown string) error {
	data, err := json.MarshalIndent(all, "", " ")
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(name+".json", append(data, '\n'), 0o644),
		os.WriteFile(name+".svg", []byte(svg), 0o644),
		os.WriteFile(name+".md", []byte(markdown), 0o644),
	)
}

// updateDocument inserts the results from the given files into a document, and writes the chart next to it.
func updateDocument(document string, files []string) error {
	all, err := readResults(files)
	if err != nil {
		return err
	}
	if err := replaceParts(document, map[string]string{"machine": describeSetups(all), "slower": weakPoints(all), "table": table(all)}); err != nil {
		return err
	}
	return os.WriteFile(strings.TrimSuffix(document, ".md")+".svg", []byte(chart(all)), 0o644)
}

// readResults combines runs. If several have a result for the same row, system and point, the last one counts.
func readResults(files []string) (all results, err error) {
	if len(files) == 0 {
		return nil, errors.New("list the JSON result files after \"report\"")
	}
	for _, file := range files {
		var run results
		data, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(data, &run)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, r := range run {
			all.add(r)
		}
	}
	return all, nil
}

// replaceParts replaces the text between <!-- begin NAME --> and <!-- end NAME --> for each name.
func replaceParts(document string, parts map[string]string) error {
	old, err := os.ReadFile(document)
	if err != nil {
		return err
	}
	text := string(old)
	for name, content := range parts {
		begin, end := "<!-- begin "+name+" -->", "<!-- end "+name+" -->"
		before, rest, _ := strings.Cut(text, begin)
		_, after, ok := strings.Cut(rest, end)
		if !ok {
			return fmt.Errorf("%s lacks the markers %q and %q", document, begin, end)
		}
		text = before + begin + "\n\n" + content + "\n" + end + after
	}
	return os.WriteFile(document, []byte(text), 0o644)
}

func describeSetups(all results) string {
	var lines []string
	for _, r := range all {
		s := r.Setup
		flags := fmt.Sprintf("--time %v --warm-up %v", s.Time, s.WarmUp)
		if s.Samples > 0 {
			flags += fmt.Sprint(" --samples ", s.Samples)
		}
		line := fmt.Sprintf("Measured on %s with `%s` on %s. Versions: %s.\n", s.Date, flags, s.Machine, s.Versions)
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

// lead returns how many times better Leat is than another system, or 0 if one of them has no result.
func lead(own, other result, u unit) float64 {
	switch {
	case family(own.System) != family(leat) || family(other.System) == family(leat) || own.Value == 0 || other.Value == 0 || other.Unsteady:
		return 0
	case u.lowerIsBetter:
		return other.Value / own.Value
	}
	return own.Value / other.Value
}

// weakPoints lists the results in which Leat is slower than another system, or uses over 50% more memory or disk
// writes.
func weakPoints(all results) (text string) {
	for _, row := range rows {
		found := all.of(row.name)
		for _, own := range found {
			for _, other := range found {
				if points := weaknesses(own, other, row.unit); points != "" {
					text += fmt.Sprintf("- **%s.** Compared with %s, %s %s.\n", own.Setup.fillIn(row.title), other.System, own.System, points)
				}
			}
		}
	}
	return cmp.Or(text, "In none of the results on this page.\n")
}

// weaknesses describes how Leat's result is worse than another system's. It returns "" if the two can't be compared.
func weaknesses(own, other result, u unit) string {
	ratio := lead(own, other, u)
	if ratio == 0 {
		return ""
	}
	var points []string
	if ratio < 1 {
		points = append(points, fmt.Sprintf("is slower (%s against %s %s)", number(own.Value), number(other.Value), u.name))
	}
	if own.Memory > 1.5*other.Memory {
		points = append(points, fmt.Sprintf("needs more memory (%s against %s MiB)", number(own.Memory), number(other.Memory)))
	}
	if own.Written > 1.5*other.Written && own.Written >= 10 {
		points = append(points, fmt.Sprintf("writes more (%s against %s bytes per %s)", number(own.Written), number(other.Written), u.per))
	}
	return strings.Join(points, " and ")
}

func table(all results) string {
	text := "| workload | system | result | Leat's speed | CPU time | peak memory | written to disk |\n|---|---|---|---|---|---|---|\n"
	for _, row := range rows {
		found := all.of(row.name)
		for i, r := range found {
			cells := []string{"", r.System, "failed: " + r.Error, "", "", "", ""}
			if i == 0 {
				cells[0] = r.Setup.fillIn(row.title)
			}
			if r.Error == "" {
				cells[2] = r.value(row.unit)
				cells[4], cells[5], cells[6] = r.costs(row.unit)
			}
			for _, own := range found {
				if ratio := lead(own, r, row.unit); ratio > 0 {
					cells[3] = list(cells[3], fmt.Sprintf("%.2fx", ratio)+strings.TrimPrefix(own.System, leat))
				}
			}
			text += "| " + strings.Join(cells, " | ") + " |\n"
		}
	}
	return text
}
