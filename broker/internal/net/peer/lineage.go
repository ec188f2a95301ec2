package peer

import "github.com/leatlog/leat/internal/kafka/metadata"

// Lineage is what a dialer shows in the handshake, so that the listener can recognize an outdated data directory.
type Lineage struct {
	History    History              `json:"history,omitempty"`
	Generation *metadata.Generation `json:"generation,omitempty"` // nil if the node has no metadata yet
}

// Verdict is a listener's answer to a [Lineage]. Every verdict except Accepted ends the connection.
type Verdict string

// The verdicts.
const (
	Accepted               Verdict = ""
	DialerIsOldCopy        Verdict = "the dialer runs from an old copy of its data directory"
	DialerMissedRecovery   Verdict = "the quorum has been recovered without the dialer"
	ListenerMissedRecovery Verdict = "the quorum has been recovered without the listener"
)
