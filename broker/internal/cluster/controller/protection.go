package controller

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// This file has the rule for a protected topic's settings: no change may let the cluster discard records that it would
// have kept before. Compaction may be sped up, as erasure requires, since it only removes superseded records.
//
// Four settings decide what is kept. A protected topic has its own value for each, so that no default can
// reach it, not even one that a broker reads at startup.
const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
	uncleanEnable  = "unclean.leader.election.enable"
)

// refuseProtected returns the error for a request that a topic's protection forbids.
func refuseProtected(topic, consequence string) *kerr.Error {
	return wire.Errorf(kerr.PolicyViolation, "Topic '%s' is protected, so %s. If you can afford to lose its records, "+
		"an administrator can lift the protection with `leat topic alter %[1]s --config %[3]s=false`.", topic, consequence, metadata.ProtectedKey)
}

// pinIfProtected returns a topic's settings, completed so that a protected topic inherits none that can lose records.
//
// Inherited retention becomes unlimited. Copying the controller's default could shorten it, because the brokers may
// have been started with other defaults.
func (c *Controller) pinIfProtected(config map[string]string) map[string]string {
	if !metadata.IsProtected(config) {
		return config
	}
	pinned := map[string]string{cleanupPolicy: c.effective(config, cleanupPolicy), retentionMs: "-1", retentionBytes: "-1", uncleanEnable: "false"}
	maps.Copy(pinned, config)
	return pinned
}

// checkProtection returns an error if a topic's protection forbids replacing its settings with next. The protection
// before the request counts, so that it takes two requests to lose records.
func (c *Controller) checkProtection(t *configTarget, next map[string]string) *kerr.Error {
	if !metadata.IsProtected(t.was) {
		return nil
	}
	if _, kept := next[metadata.ProtectedKey]; !kept { // tools that manage topics remove the settings that they don't know
		return refuseProtected(t.name, metadata.ProtectedKey+" cannot be removed")
	}
	if name, found := c.findLossySetting(t.was, next); found {
		return refuseProtected(t.name, name+" cannot change to "+c.effective(next, name))
	}
	return nil
}

// findLossySetting returns a setting that lets the cluster discard more records under next than under was.
func (c *Controller) findLossySetting(was, next map[string]string) (name string, found bool) {
	oldPolicies := metadata.SplitList(c.effective(was, cleanupPolicy))
	newPolicies := metadata.SplitList(c.effective(next, cleanupPolicy))
	for _, policy := range newPolicies {
		if !slices.Contains(oldPolicies, policy) {
			return cleanupPolicy, true
		}
	}
	if slices.Contains(newPolicies, "delete") {
		for _, limit := range []string{retentionMs, retentionBytes} {
			if isTighter(c.effective(next, limit), c.effective(was, limit)) {
				return limit, true
			}
		}
	}
	if c.effective(next, uncleanEnable) == "true" && c.effective(was, uncleanEnable) != "true" {
		return uncleanEnable, true
	}
	return "", false
}

// isTighter reports whether one validated retention limit keeps less than another. A negative limit keeps everything.
func isTighter(limit, other string) bool {
	a, _ := strconv.ParseInt(limit, 10, 64)
	b, _ := strconv.ParseInt(other, 10, 64)
	if a < 0 {
		return false
	}
	return b < 0 || a < b
}

// effective returns a topic's own value for a known setting, or else the default.
func (c *Controller) effective(config map[string]string, name string) string {
	return metadata.TopicSetting(name, config, c.topicDefaults())
}
