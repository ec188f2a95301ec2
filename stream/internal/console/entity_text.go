package console

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// field is a JSON leaf value and its path, such as "items.0.sku". The path is empty for a top-level scalar.
type field struct{ Name, Value string }

// fields flattens a JSON document, which may be truncated or invalid, into its leaf values. If there are more than
// most, the rest are replaced by a single "…".
func fields(most int, text string) (all []field) {
	d := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true))
	for {
		within, before := d.StackIndex(d.StackDepth())
		at := d.InputOffset()
		token, err := d.ReadToken()
		switch kind := token.Kind(); {
		case err == io.EOF:
			return all
		case len(all) == most:
			if strings.Trim(text[at:], "]} ") != "" {
				all = append(all, field{Value: "…"})
			}
			return all
		case err != nil: // show what there is of a truncated value
			return append(all, field{pathOf(d), strings.TrimLeft(text[at:], `,:" `)})
		case kind == '}' || kind == ']':
			if before == 0 && d.StackDepth() > 0 {
				all = append(all, field{pathOf(d), string(within) + kind.String()})
			}
		case kind == '{', kind == '[', within == '{' && before%2 == 0:
		default:
			value := token.String()
			if value == "" {
				value = `""`
			}
			all = append(all, field{pathOf(d), value})
		}
	}
}

func pathOf(d *jsontext.Decoder) string {
	parts := slices.Collect(d.StackPointer().Tokens())
	return lastRunes(strings.Join(parts, "."), 60)
}

func keyLink(app, entity, key string) string {
	return link("apps", app, "entities", entity, "key") + "?key=" + url.QueryEscape(key)
}

// sagaLink returns the URL of the saga page for a correlation ID. around is the Unix time in milliseconds at which to
// start searching, or 0 for now.
func sagaLink(app, correlation string, around int64) string {
	path := link("apps", app, "saga") + "?correlation=" + url.QueryEscape(correlation)
	if around > 0 {
		path += "&around=" + url.QueryEscape(time.UnixMilli(around).UTC().Format("2006-01-02T15:04:05.000Z"))
	}
	return path
}

// messageTitle combines a message's kind and type into a title, such as "Outcome of Hold".
func messageTitle(kind, name string) string {
	switch kind {
	case "command":
		return name
	case "event":
		return "Reaction to " + name
	case "outcome":
		return "Outcome of " + name
	case "result":
		return "Result of " + name
	case "timeout":
		return strings.TrimSpace("Timeout " + name)
	case "call":
		return "Call " + name
	}
	return fmt.Sprint(kind, " ", name)
}

// badge is a label and the CSS class that colors it.
type badge struct{ Class, Text string }

// resultBadge returns the badge for the result of a decision or a call.
func resultBadge(result string) badge {
	b := badge{critical, strings.ReplaceAll(result, "-", " ")}
	switch result {
	case entityinfo.Repeated:
		b.Class = ""
	case entityinfo.Rejected, "conflict":
		b.Class = warning
	}
	return b
}
