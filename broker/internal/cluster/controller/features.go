package controller

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// newClusterFeatures returns the levels of a new cluster: the highest that this program supports.
func newClusterFeatures() []metadata.Change {
	var changes []metadata.Change
	for _, f := range metadata.SupportedFeatures() {
		changes = append(changes, &metadata.FeatureChange{Name: f.Name, Level: f.Max})
	}
	return changes
}

// supportsAll reports whether ranges cover all of the cluster's feature levels, as they must for a broker to join.
func supportsAll(ranges []metadata.FeatureRange, image *metadata.Image) bool {
	for _, name := range image.FeatureNames() {
		if !supports(ranges, name, image.FeatureLevel(name)) {
			return false
		}
	}
	return true
}

func supports(ranges []metadata.FeatureRange, name string, level int16) bool {
	for _, r := range ranges {
		if r.Name == name {
			return level >= r.Min && level <= r.Max
		}
	}
	return level == 0
}

// Types of feature updates.
const (
	upgrade         int8 = 1
	safeDowngrade   int8 = 2
	unsafeDowngrade int8 = 3
)

func (c *Controller) updateFeatures(request *kmsg.UpdateFeaturesRequest, _ *kmsg.UpdateFeaturesResponse) *kerr.Error {
	var changes []metadata.Change
	for u, repeated := range distinct(request.FeatureUpdates, func(u *kmsg.UpdateFeaturesRequestFeatureUpdate) string { return u.Feature }) {
		if repeated {
			return wire.Errorf(kerr.InvalidRequest, "The feature %.100s is in the request more than once.", u.Feature)
		}
		if err := c.checkFeature(u); err != nil {
			return err
		}
		if u.MaxVersionLevel != c.image.FeatureLevel(u.Feature) {
			changes = append(changes, c.leaveLevel(u.Feature, u.MaxVersionLevel)...)
			changes = append(changes, &metadata.FeatureChange{Name: u.Feature, Level: u.MaxVersionLevel})
		}
	}
	if !request.ValidateOnly {
		c.propose(changes)
	}
	return nil
}

func (c *Controller) checkFeature(u *kmsg.UpdateFeaturesRequestFeatureUpdate) *kerr.Error {
	level := u.MaxVersionLevel
	kind := u.UpgradeType
	no := func(format string, args ...any) *kerr.Error {
		return wire.Errorf(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %.100s. %s", level, u.Feature, fmt.Sprintf(format, args...))
	}
	f, known := metadata.LookupFeature(u.Feature)
	now := c.image.FeatureLevel(u.Feature)
	switch {
	case kind != upgrade && kind != safeDowngrade && kind != unsafeDowngrade:
		return no("The upgrade type %d is unknown.", kind)
	case !known:
		return no("Local controller %d does not support this feature.", c.cfg.NodeID)
	case level < f.Min || level > f.Max:
		return no("Local controller %d only supports versions %d-%d", c.cfg.NodeID, f.Min, f.Max)
	case kind == upgrade && level < now:
		return no("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case kind != upgrade && level > now:
		return no("Can't downgrade to a newer version.")
	}
	for _, b := range c.image.Brokers() {
		if b.Features != nil && !supports(b.Features, u.Feature, level) {
			return no("Broker %d does not support this version.", b.ID)
		}
	}
	return nil
}

// leaveLevel returns the changes needed to move a feature to the given level. They remove any state that the level
// can't represent, and are committed together with it.
func (c *Controller) leaveLevel(name string, level int16) []metadata.Change {
	var changes []metadata.Change
	if name == metadata.ELRFeature && level == 0 {
		for t, p := range c.image.Partitions() {
			if len(p.ELR) == 0 && len(p.LastKnownELR) == 0 {
				continue
			}
			change := p.Change(t.ID)
			if len(p.ISR) == 0 {
				// Once eligible leader replicas (ELR) are disabled, only ISR members can lead. Move the ELR into the ISR, so that
				// those replicas can still be elected.
				change.ISR = p.ELR
			}
			change.ELR = nil
			if len(change.ISR) > 0 {
				change.LastKnownELR = nil
				change.Doubtful = nil
			}
			change.PartitionEpoch++
			changes = append(changes, change)
		}
	}
	return changes
}
