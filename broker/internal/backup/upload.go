package backup

import "time"

// parallelPacks is how many packs a round uploads at once.
const parallelPacks = 4

// upload is a broker's share of a round: the ranges between the chains' ends and the cut.
type upload struct {
	cfg      *Config
	manifest int64
	ranges   []*uploadRange
	// isBehind is true if the ranges are as much as one round may upload, so that more is probably waiting.
	isBehind bool
}

type uploadRange struct {
	source *source
	step   step
	vault  bool
	// pinned is nil if err is set.
	pinned *pinned
	placed []placed
	err    error
}

// planUpload decides what to upload, and pins it. The caller must release the upload.
func planUpload(cfg *Config, plan *prepareRequest, sources []*source) *upload {
	chains := make(map[partitionID]chainEnd, len(plan.Chains))
	for _, c := range plan.Chains {
		chains[c.Partition] = c
	}
	u := &upload{cfg: cfg, manifest: plan.Manifest}
	shared := budget{bytes: cfg.Limits.RoundBytes, files: cfg.Limits.RoundFiles}
	for _, s := range sources {
		c, known := chains[s.id()]
		if !known {
			c.Tail = tail{Epoch: -1}
		}
		left := &shared
		s.isVault = c.Vault
		if c.Vault { // earlier points depend on the chain, so it is never replaced by a part of the log
			left = new(unlimited)
		}
		r := &uploadRange{source: s, step: s.nextStep(c.Start, c.Tail), vault: c.Vault}
		r.pinned, r.err = s.pin(r.step.from, r.step.to, left)
		u.ranges = append(u.ranges, r)
	}
	u.isBehind = shared.spent()
	return u
}

// run uploads the ranges, and reports on each of them. isAwaited reports whether someone is waiting for the upload.
func (u *upload) run(s Store, isAwaited func() bool) ([]progress, error) {
	packs := &packer{cfg: u.cfg, manifest: u.manifest}
	packers := []*packer{packs}
	for _, r := range u.ranges {
		if err := s.Context.Err(); err != nil {
			return nil, err
		}
		if r.err == nil && !r.vault {
			r.vault, r.err = r.pinned.hasSecrets()
		}
		switch {
		case r.err != nil:
		case r.vault: // a shared object would keep this vault's erased keys until the other vault is purged too
			own := &packer{cfg: u.cfg, manifest: u.manifest, vault: true}
			packers = append(packers, own)
			r.placed, r.err = own.add(r.pinned, true)
		default:
			r.placed, r.err = packs.add(r.pinned, true)
		}
	}
	isUrgent := func() bool { return u.isBehind || isAwaited() }
	for _, k := range packers {
		if err := k.upload(s, parallelPacks, isUrgent); err != nil {
			return nil, err
		}
	}
	var list []progress
	for _, r := range u.ranges {
		if p, ok := r.progress(); ok {
			list = append(list, p)
		}
	}
	return list, nil
}

// progress returns the report on a range. ok is false if the log changed during the upload, so that there is nothing
// to report.
func (r *uploadRange) progress() (p progress, ok bool) {
	s := r.source
	p = progress{Partition: s.id(), LeaderEpoch: s.LeaderEpoch, Start: s.view.Start, Keep: r.step.keep, LogBytes: s.Log.Size()}
	err := r.err
	if err == nil {
		p.Added, err = s.extentsOf(r.placed)
	}
	if err != nil {
		p.Problem = s.problemOf(err)
		return p, p.Problem != ""
	}
	p.Reached = !r.step.truncates && r.pinned.to == s.End
	if r.vault {
		p.PurgeEvery = min(max(s.Log.Config().MaxCompactionLag, time.Millisecond), maxPurgeInterval)
	}
	return p, true
}

func (u *upload) release() {
	for _, r := range u.ranges {
		if r.pinned != nil {
			r.pinned.release()
		}
	}
}
