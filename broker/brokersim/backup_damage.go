package brokersim

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/internal/kafka/record"
)

// damagedCopy is a copy of the bucket in which some objects are damaged. Only one check restores from it.
type damagedCopy struct {
	objects
	intact objects
	// ruined holds the range of bytes that each damaged object has lost.
	ruined map[string]byteRange
}

type byteRange struct{ from, to int }

// damage flips a bit in an object, truncates it, or deletes it.
func (d *damagedCopy) damage(name string, random *rand.Rand) {
	data := d.intact[name]
	at := random.IntN(len(data))
	switch random.IntN(3) {
	case 0:
		d.objects[name] = bytes.Clone(data)
		d.objects[name][at] ^= 1 << random.IntN(8)
		d.ruined[name] = byteRange{at, at + 1}
	case 1:
		d.objects[name] = data[:at]
		d.ruined[name] = byteRange{at, len(data)}
	default:
		delete(d.objects, name)
		d.ruined[name] = byteRange{0, len(data)}
	}
}

// mayHaveRuined reports whether the damage has hit a batch, or another batch with the same bytes.
func (d *damagedCopy) mayHaveRuined(b record.Batch) bool {
	for name, r := range d.ruined {
		data := d.intact[name]
		if bytes.Contains(data[max(0, r.from-len(b)+1):min(len(data), r.to+len(b)-1)], b) {
			return true
		}
	}
	return false
}

// checkDamagedCopy damages some of the objects that r was restored from, and restores the point again (I15). That must be
// refused until the named loss is accepted. Each log must then be the intact one, minus exactly what was named.
func (r *restored) checkDamagedCopy(from *snapshot) {
	c := r.c
	needed := slices.Sorted(maps.Keys(from.read))
	if len(needed) == 0 || c.wrong() {
		return
	}
	random := rand.New(rand.NewPCG(c.cfg.Seed, uint64(c.s.now)))
	d := &damagedCopy{objects: maps.Clone(from.objects), intact: from.objects, ruined: map[string]byteRange{}}
	for range 1 + random.IntN(3) {
		d.damage(needed[random.IntN(len(needed))], random)
	}
	point, err := backup.ReopenPoint(c.storeOf(d), r.origin.Generation.Restore)
	if err != nil {
		r.fail("damaged records keep it from being opened: %v", err)
		return
	}
	var loss backup.Loss
	logs, err := r.download(point, "") // this succeeds if the point doesn't need the damaged bytes
	if refusal, ok := errors.AsType[*backup.LossError](err); ok {
		loss = refusal.Loss
		c.stats.LossesAccepted++
		logs, err = r.download(point, loss.ID())
	}
	switch {
	case err != nil && strings.Contains(err.Error(), "it is unknown whether a transaction"):
		c.stats.LossesUndecided++
	case err != nil:
		r.fail("the damaged copy can't be restored: %v", err)
	default:
		r.checkLoss(d, loss, logs)
	}
}

// checkLostManifest damages one of the last manifests. A point that doesn't build on it must still be restorable (I15),
// although its vault comes from the newest manifest that can be loaded.
func (r *restored) checkLostManifest(from *snapshot) {
	c := r.c
	manifests, _ := from.List(context.Background(), manifestFolder, "") // a snapshot never fails
	manifests = manifests[max(0, len(manifests)-int(c.backup.limits.Deltas)-2):]
	random := rand.New(rand.NewPCG(c.cfg.Seed, uint64(c.s.now)))
	lost := manifests[random.IntN(len(manifests))].Name
	d := &damagedCopy{objects: maps.Clone(from.objects), intact: from.objects, ruined: map[string]byteRange{}}
	d.damage(lost, random)
	point, err := backup.ReopenPoint(c.storeOf(d), r.origin.Generation.Restore)
	if err != nil {
		return
	}
	if _, err := r.download(point, ""); err != nil {
		r.fail("it doesn't build on %s, but can't be restored without it: %v", lost, err)
	}
}

func (r *restored) checkLoss(d *damagedCopy, loss backup.Loss, logs map[TopicPartition]*restoredLog) {
	named := map[TopicPartition]backup.LostRange{}
	for _, lost := range loss.Ranges {
		named[TopicPartition{lost.Topic.Name, lost.Partition}] = lost
	}
	for t, p := range r.point.Image.Partitions() {
		tp := TopicPartition{t.Name, p.ID}
		intact, got := r.logs[tp], logs[tp]
		lost, isNamed := named[tp]
		if !isNamed {
			lost = backup.LostRange{From: intact.start, To: intact.start}
		}
		dropped := 0
		for dropped < len(intact.batches) && intact.batches[dropped].NextOffset() <= lost.To {
			dropped++
		}
		want := restoredLog{start: lost.To, end: intact.end, batches: intact.batches[dropped:]}
		isLostVault := isNamed && tp == vaultPartition
		if isLostVault { // the intact log also has the erasures that came after the point
			want = restoredLog{start: lost.To, end: lost.To}
		}
		sameBatches := slices.EqualFunc(got.batches, want.batches, func(a, b record.Batch) bool { return bytes.Equal(a, b) })
		if lost.From != intact.start || got.start != want.start || got.end != want.end || !sameBatches {
			r.fail("%v had %d to %d, and was to lose %d to %d, but has %d batches from %d to %d instead of %d",
				tp, intact.start, intact.end, lost.From, lost.To, len(got.batches), got.start, got.end, len(want.batches))
			return
		}
		if isNamed && !isLostVault && !d.endsInDamage(intact.batches[:dropped], intact.start, r.c.backup.limits.ExtentBytes) {
			r.fail("%v has lost the offsets up to %d, although the last extent before them is intact", tp, lost.To)
			return
		}
	}
}

// endsInDamage reports whether the damage may have hit the last extent of the batches that a log has lost.
func (d *damagedCopy) endsInDamage(lost []record.Batch, start, extentBytes int64) bool {
	for i, b := range slices.Backward(lost) {
		if d.mayHaveRuined(b) {
			return true
		}
		if i < len(lost)-1 { // an extent's last batch may exceed the limit
			extentBytes -= int64(len(b))
		}
		if extentBytes <= 0 {
			return false
		}
	}
	return start > 0 // the extent may begin below the log's start
}
