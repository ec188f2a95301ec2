package node

import (
	"errors"
	"testing"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// A denial can arrive before any connection has revealed the recovery, and must then give the same reason.
func TestDeniedVoterLearnsOfARecovery(t *testing.T) {
	for name, c := range map[string]struct {
		deniedIn  *metadata.Generation
		recovered bool
	}{
		"without metadata":       {nil, false},
		"in the same generation": {&metadata.Generation{}, false},
		"after a recovery":       {&metadata.Generation{FirstEpoch: 1000}, true},
	} {
		var failure error
		m := &Membership{cfg: MembershipConfig{Fatal: func(err error) { failure = err }}}
		m.outcome.Store(&quorum.Outcome{Directory: 7})
		n := &Node{Log: new(MetadataLog)}
		n.Log.generation.Store(new(metadata.Generation))
		m.node.Store(n)

		m.denied(&voterClaim{Replica: quorum.Replica{Directory: 7}, DeniedIn: c.deniedIn})
		if !errors.Is(failure, quorum.ErrOutdated) || errors.Is(failure, ErrOldGeneration) != c.recovered {
			t.Errorf("denied %s: %v", name, failure)
		}
	}
}
