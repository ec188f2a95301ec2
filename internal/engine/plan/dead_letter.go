package plan

import (
	"slices"
	"strconv"
	"strings"
)

// Headers of dead letters, documented in package topology. They follow the headers of the source record,
// from HeaderOperator to HeaderApp.
const (
	HeaderOperator  = "leat.operator"
	HeaderError     = "leat.error"
	HeaderTopic     = "leat.source.topic"
	HeaderPartition = "leat.source.partition"
	HeaderOffset    = "leat.source.offset"
	HeaderTimestamp = "leat.source.timestamp"
	HeaderRedrives  = "leat.redrives"
	HeaderElement   = "leat.element"
	HeaderApp       = "leat.app"

	// HeaderInput is set if the letter has the input of an operator instead of a source record. It names that input.
	// HeaderKeyFormat and HeaderValueFormat are then the names of the serdes.
	HeaderInput       = "leat.input"
	HeaderKeyFormat   = "leat.key.format"
	HeaderValueFormat = "leat.value.format"
	// HeaderVia leads such a letter back to its task, see [Via].
	HeaderVia = "leat.via"
	// HeaderOverwrites lists the places in which a redrive can replace a newer value: "table prices,topic totals,sink orders".
	HeaderOverwrites = "leat.overwrites"
	// HeaderExpires says from which watermark on the record comes too late for some operators, as JSON: {"counts":1700000060000}.
	HeaderExpires = "leat.expires"
	// HeaderExpired is set if a redrive has come too late for the operator of the letter. It cannot be redriven again.
	HeaderExpired = "leat.expired"
	// HeaderID is set for the letters of sinks, which are not written in a transaction. Letters with the same id are copies.
	HeaderID = "leat.id"
)

// Via returns the value of [HeaderVia] for a partition of a source that the task reads.
func Via(topic string, partition int32) string { return topic + ":" + strconv.Itoa(int(partition)) }

// RouteOf returns the partition of a source through whose redrive topic a letter returns to its task. added is the result of
// [SplitDeadLetter]. ok is false if the letter cannot be redriven.
func RouteOf(added map[string][]byte) (topic string, partition int32, ok bool) {
	topic, number := string(added[HeaderTopic]), string(added[HeaderPartition])
	if via := added[HeaderVia]; via != nil {
		topic, number, _ = strings.Cut(string(via), ":")
	}
	n, err := strconv.ParseUint(number, 10, 31)
	return topic, int32(n), err == nil && added[HeaderRedrives] != nil && added[HeaderExpired] == nil
}

// WithRedrives adds to the headers of a record how often it was redriven, unless that is 0. The record can then wait in a store
// or in the topic of a sink, and its next dead letter still has the count.
func WithRedrives(headers []Header, redrives int) []Header {
	if redrives == 0 {
		return headers
	}
	return append(slices.Clip(headers), Header{Key: HeaderRedrives, Value: strconv.AppendInt(nil, int64(redrives), 10)})
}

// CutRedrives is the reverse of [WithRedrives].
func CutRedrives(headers []Header) (own []Header, redrives int) {
	last := len(headers) - 1
	if last < 0 || headers[last].Key != HeaderRedrives {
		return headers, 0
	}
	redrives, _ = strconv.Atoi(string(headers[last].Value)) // the count is only for people
	return headers[:last:last], redrives
}

// SplitDeadLetter returns the headers of the source record of a dead letter, and the added headers by key. added
// is nil if the record is not a dead letter.
func SplitDeadLetter(headers []Header) (own []Header, added map[string][]byte) {
	// The source record may be a dead letter of another app.
	for i := len(headers) - 1; i >= 0; i-- {
		if headers[i].Key != HeaderOperator {
			continue
		}
		added = make(map[string][]byte)
		for _, h := range headers[i:] {
			added[h.Key] = h.Value
		}
		return headers[:i:i], added
	}
	return headers, nil
}

// RedriveTopic returns the name of the topic from which an app processes dead letters again. source is the full
// name of the topic of their source records.
func RedriveTopic(app, source string) string {
	// A repartition topic already begins with the id of the app. An input can do so too, but other apps may read it as well:
	// "shop" and "shop-eu" must not share a topic because both read "shop-eu-orders".
	if strings.HasPrefix(source, app+"-") && strings.HasSuffix(source, "-repartition") {
		return source + "-redrive"
	}
	return app + "-" + source + "-redrive"
}
