package console

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
)

// startRecords is the most records that an app writes to its plan topic before its first manifest. A longer topic
// without a manifest therefore isn't a plan topic.
const startRecords = 100

// findApps fills in the snapshot's list of apps. Most apps are found through their groups. But an app that crashed
// before its first commit, or whose offsets have expired, has only a plan topic. An ordinary topic could be named
// like a plan topic, so findApps checks the contents and caches the result.
func (s *session) findApps(now *snapshot) {
	ctx, cancel := context.WithTimeout(s.ctx, s.console.partTimeout)
	defer cancel()
	hasGroup := map[string]bool{}
	for _, g := range now.groups {
		hasGroup[g.Name] = true
		if g.App {
			now.apps = append(now.apps, g)
		}
	}
	isPlan := map[[16]byte]bool{}
	for name, topic := range now.topics {
		id, hasSuffix := plan.AppOfPlan(name)
		if !hasSuffix || hasGroup[id] {
			continue
		}
		isApp, isSettled := s.isPlan[topic.ID]
		end := now.ends[client.Partition{Topic: name}]
		if !isSettled && end > 0 && len(now.gaps) == 0 && ctx.Err() == nil {
			var err error
			isApp, err = apphealth.IsApp(ctx, s.client, id)
			// Treat a denial as a final answer that can be cached. After any other error, the next snapshot asks again.
			isAnswered := err == nil || errors.Is(err, client.ErrNotAuthorized)
			isSettled = isApp || (isAnswered && end > startRecords)
		}
		if isSettled {
			isPlan[topic.ID] = isApp
		}
		if isApp {
			now.apps = append(now.apps, groupRow{Name: id, App: true})
		}
	}
	s.isPlan = isPlan
	slices.SortFunc(now.apps, func(a, b groupRow) int { return cmp.Compare(a.Name, b.Name) })
}

// appIDs returns the IDs of all apps and rebuilds.
func (s *snapshot) appIDs() (ids []string) {
	for _, g := range s.apps {
		ids = append(ids, g.Name)
	}
	return ids
}

// listedApps returns the apps without their rebuilds. A rebuild whose app is gone stays in the list.
func (s *snapshot) listedApps() []groupRow {
	ids := s.appIDs()
	return slices.DeleteFunc(slices.Clone(s.apps), func(g groupRow) bool {
		owner, isRebuild := plan.RebuildOwner(g.Name)
		return isRebuild && slices.Contains(ids, owner)
	})
}
