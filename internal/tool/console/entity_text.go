package console

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// field is a value in JSON with its path, such as "items.0.sku". The path is "" if the JSON is not an object or an array.
type field struct{ Name, Value string }

// fields returns the first values in JSON, which may be cut off or invalid. If it leaves some out, the last one is "…".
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
		case err != nil: // show the beginning of a text that was cut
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
	var parts []string
	for part := range d.StackPointer().Tokens() {
		parts = append(parts, part)
	}
	return lastRunes(strings.Join(parts, "."), 60)
}

// relative returns how far a time in milliseconds is from the clock, as in "in 5 min" or "3 s ago".
func relative(ms int64) string {
	switch ahead := time.Until(time.UnixMilli(ms)); {
	case ahead.Abs() < 2*time.Second:
		return "now"
	case ahead > 0:
		return "in " + duration(ahead)
	default:
		return duration(-ahead) + " ago"
	}
}

func keyLink(app, entity, key string) string {
	return link("apps", app, "entities", entity, "key") + "?key=" + url.QueryEscape(key)
}

// sagaLink returns the address of the steps of a correlation id. The search begins at a time in milliseconds, or at the present for 0.
func sagaLink(app, correlation string, around int64) string {
	path := link("apps", app, "saga") + "?correlation=" + url.QueryEscape(correlation)
	if around > 0 {
		path += "&around=" + url.QueryEscape(time.UnixMilli(around).UTC().Format("2006-01-02T15:04:05.000Z"))
	}
	return path
}

// messageTitle names a kind of message with its type, as in "Outcome of Hold".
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

// badge is a text with the class of its color.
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
