package rescue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/topics"
)

// checksPerSettings is how many checks for a loss take place for each check of the topics' settings.
const checksPerSettings = 6

// checkVaultPolicy returns an error if a vault's settings would delete keys.
func checkVaultPolicy(topic string, settings map[string]client.ConfigEntry) error {
	if policy := settings["cleanup.policy"].Value; policy != "compact" {
		return fmt.Errorf("topic %q has cleanup.policy=%s, so the cluster can delete records that are needed: "+
			"run `leat topic alter %[1]s --config cleanup.policy=compact`", topic, policy)
	}
	return nil
}

func compacts(settings map[string]client.ConfigEntry) bool {
	return strings.Contains(settings["cleanup.policy"].Value, "compact")
}

// settingsOf returns a topic's settings, or nil if the topic doesn't exist.
func (p Program) settingsOf(ctx context.Context, topic string) (map[string]client.ConfigEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if found, err := p.Client.Topics(ctx, topic); err != nil || found[topic] == nil {
		return nil, err
	}
	settings, err := p.Client.TopicConfigs(ctx, topic)
	return settings[topic], err
}

// watchSettings reports settings that would delete events or keys, until ctx ends. It looks for gaps in an events topic
// while compaction is on, and once more after it has been turned off.
func (g *Guard) watchSettings(ctx context.Context, interval time.Duration) {
	needsScan := map[string]bool{}
	for pause.For(ctx, interval) {
		for _, v := range g.vaults() {
			g.checkSettings(ctx, v.Topic, checkVaultPolicy)
		}
		for _, o := range g.cfg.own() {
			settings := g.checkSettings(ctx, o.Topic, topics.RefuseDeletion)
			mayHaveGaps := compacts(settings) || needsScan[o.Topic]
			if settings == nil || !mayHaveGaps || g.currentLosses()[o.Topic] != nil {
				continue
			}
			err := catalog.RecordGaps(ctx, g.cfg.Client, o.Name)
			g.noteGaps(err)
			needsScan[o.Topic] = compacts(settings) || err != nil
		}
	}
}

// checkSettings updates g.lossy for a topic. It returns the settings, or nil if they are unknown.
func (g *Guard) checkSettings(ctx context.Context, topic string, check func(string, map[string]client.ConfigEntry) error) map[string]client.ConfigEntry {
	settings, err := g.cfg.settingsOf(ctx, topic)
	if err != nil { // the app needs no permission for this
		g.cfg.Monitor.Log.Debug().Err(err).Str("topic", topic).Msg("reading a topic's settings failed; trying again")
		return nil
	}
	var risk error
	if settings != nil {
		risk = check(topic, settings)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if risk != nil && g.lossy[topic] == nil {
		g.cfg.Monitor.Log.Error().Err(risk).Str("topic", topic).Msg("a topic's settings will delete records that can't be recomputed")
	}
	g.lossy[topic] = risk
	return settings
}

// noteGaps makes all later checks report a loss if err says that a topic has gaps.
func (g *Guard) noteGaps(err error) {
	if loss, isLost := errors.AsType[*catalog.Loss](err); isLost && loss.Damage == catalog.Compacted {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.gaps[loss.Topic] = loss
	}
}
