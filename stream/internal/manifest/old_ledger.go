package manifest

import "encoding/json"

// oldLedger has the parts of a ledger from Leat 0.2 that [Ledger] no longer has. That version kept the offsets of all deploys, and
// referred to them by number. 0 stood for no cut, and -1 for an unknown one.
type oldLedger struct {
	Cuts    map[int]Cut
	Entries []struct {
		Ranges    []struct{ From, Until int }
		Rollbacks []json.RawMessage
	}
}

// convertLedger completes a manifest that has been decoded from data. It changes nothing unless Leat 0.2 wrote that data.
func (m *Manifest) convertLedger(data []byte) error {
	var old struct{ Ledger oldLedger }
	if err := json.Unmarshal(data, &old); err != nil {
		return err
	}
	lastEnd := AtLastCut
	for _, e := range m.Entries {
		lastEnd = max(lastEnd, e.End)
	}
	if cut, found := old.Ledger.Cuts[int(lastEnd)]; found {
		m.LastCut = cut
	}
	for i, was := range old.Ledger.Entries {
		e := &m.Entries[i]
		if e.End == lastEnd {
			e.End = AtLastCut
		} else if e.End != InUse {
			e.End = Forgotten
		}
		for j, r := range was.Ranges {
			e.BeganLate = e.BeganLate || r.From > 0
			e.Inputs[j].IsFormer = e.Inputs[j].IsFormer || r.Until != 0
		}
		// A rollback in 0.2 has redriven some dead letters into the store, and they may still be waiting. So the store skips all
		// earlier letters, and a redrive says that the store may lack their records.
		if len(was.Rollbacks) > 0 {
			e.Unread = nil
			e.Rebuilt = SomeRecords
		}
	}
	return nil
}
