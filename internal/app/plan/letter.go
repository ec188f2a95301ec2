package plan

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
)

// SplitLetter returns the headers of the source record of a dead letter, and the added headers by key. added
// is nil if the record is not a dead letter.
func SplitLetter(headers []Header) (own []Header, added map[string][]byte) {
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
	if len(source) > len(app) && source[:len(app)+1] == app+"-" {
		return source + "-redrive" // a repartition topic already begins with the id of the app
	}
	return app + "-" + source + "-redrive"
}
