package deploy

import "encoding/json"

// oldLedger has the parts of a manifest from Leat 0.2 that [Ledger] no longer has.
type oldLedger struct {
	Ledger struct {
		Entries []struct {
			Rollbacks []json.RawMessage `json:"rollbacks"`
		} `json:"entries"`
	} `json:"ledger"`
}

// convertLedger completes a manifest that has been decoded from data. It changes nothing unless Leat 0.2 wrote that data.
func (m *Manifest) convertLedger(data []byte) error {
	var old oldLedger
	if err := json.Unmarshal(data, &old); err != nil {
		return err
	}
	for i, was := range old.Ledger.Entries {
		// A rollback in 0.2 has redriven some dead letters into the store, and they may still be waiting. So the store skips all
		// earlier letters, and a redrive says that the store may lack their records.
		if len(was.Rollbacks) > 0 {
			m.Entries[i].Unread = nil
			m.Entries[i].Rebuilt = SomeRecords
		}
	}
	return nil
}
