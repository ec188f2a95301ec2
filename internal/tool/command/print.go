package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/input"
	"github.com/leatlog/leat/internal/security/printable"
)

// Print writes view as JSON if --json is set. Otherwise it calls text, and aligns the tab-separated output in columns.
func (s *Session) Print(view any, text func(w io.Writer)) error {
	if s.JSON {
		return WriteJSON(s.Out, view)
	}
	w := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// PrintTable prints rows as JSON if --json is set. Otherwise it prints the headings, and then each row's cells.
func (s *Session) PrintTable[T any](rows []T, headings []any, cells func(T) []any) error {
	return s.Print(rows, func(w io.Writer) {
		Row(w, headings...)
		for _, row := range rows {
			Row(w, cells(row)...)
		}
	})
}

// Report prints a command's result: view as JSON if --json is set, or else the formatted message.
func (s *Session) Report(view any, format string, args ...any) error {
	return s.Print(view, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// ReportEach prints one result line per name, such as "deleted topic orders".
func (s *Session) ReportEach(did, kind string, names []string) error {
	return s.Print(map[string]any{did: names}, func(w io.Writer) {
		for _, name := range names {
			fmt.Fprintln(w, did, kind, printable.String(name))
		}
	})
}

// WriteJSON writes v as indented JSON.
func WriteJSON(w io.Writer, v any) error {
	var compact bytes.Buffer
	e := json.NewEncoder(&compact)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	text, err := input.Indent(compact.Bytes())
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}

// Row writes one table row. A nil *int64 stands for an unknown number, and is printed as "-".
func Row(w io.Writer, cells ...any) {
	for i, cell := range cells {
		if n, ok := cell.(*int64); ok {
			cell = orDash(n)
		}
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, printable.String(fmt.Sprint(cell)))
	}
	fmt.Fprintln(w)
}

func orDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

// Known returns a pointer to n, or nil if n is negative, which means unknown.
func Known(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

// NewLogger returns a logger that writes lines of text to w. level is the value of --log-level.
func NewLogger(w io.Writer, level string) (zerolog.Logger, error) {
	l, err := zerolog.ParseLevel(level)
	if err != nil || level == "" {
		return zerolog.Nop(), fmt.Errorf("invalid --log-level %.40q: use debug, info, warn or error", level)
	}
	out := zerolog.ConsoleWriter{Out: w, TimeFormat: time.RFC3339, NoColor: true}
	return zerolog.New(out).Level(l).With().Timestamp().Logger(), nil
}
