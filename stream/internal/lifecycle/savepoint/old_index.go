package savepoint

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// oldIndex is an index of format 1, which 656e61fb and 0.1 wrote. Its manifests have format 2, and all of a topic's partitions
// share one file. A restore converts it in memory, and leaves the savepoint as it is.
type oldIndex struct {
	index
	Apps   []oldApp   `json:"apps"`
	Topics []oldTopic `json:"topics"`
}

type oldApp struct {
	app
	Manifest *json.RawMessage `json:"manifest"`
}

type oldTopic struct {
	topic
	File  string `json:"file"`
	Parts []struct {
		part
		At int64 `json:"at"`
	} `json:"partitions"`
}

// decodeIndex decodes an index, and converts it if it has format 1.
func decodeIndex(data []byte) (*index, error) {
	var head struct{ Format int }
	if json.Unmarshal(data, &head) != nil {
		return nil, errDamaged(indexFile)
	}
	if head.Format != 1 {
		x := &index{}
		if json.Unmarshal(data, x) != nil {
			return nil, errDamaged(indexFile)
		}
		return x, nil
	}
	var old oldIndex
	if json.Unmarshal(data, &old) != nil {
		return nil, errDamaged(indexFile)
	}
	x := &old.index
	x.Format = format
	for _, t := range old.Topics {
		for _, p := range t.Parts {
			p.File = t.File
			p.at = p.At
			t.topic.Parts = append(t.topic.Parts, &p.part)
		}
		x.Topics = append(x.Topics, &t.topic)
	}
	for _, a := range old.Apps {
		if err := a.convert(); err != nil {
			return nil, fmt.Errorf("the plan of app %.100q in file %s: %w: use another savepoint", a.ID, indexFile, err)
		}
		x.Apps = append(x.Apps, &a.app)
	}
	return x, nil
}

// convert completes a.app.
func (a *oldApp) convert() (err error) {
	if a.Manifest != nil {
		a.app.Manifest, err = a.convertManifest(*a.Manifest)
	} else if formats, wasReset := a.Notes[legacy.FormatsKey(a.ID)]; wasReset {
		a.Lasting, err = a.convertManifest([]byte(formats))
	}
	maps.DeleteFunc(a.Notes, func(key, _ string) bool { return legacy.IsKey(a.ID, key) })
	return err
}

func (a *oldApp) convertManifest(data []byte) (*manifest.Manifest, error) {
	converted, err := legacy.ConvertManifest(data, a.committed)
	if err != nil {
		return nil, err
	}
	return manifest.Decode(converted)
}

func (a *oldApp) committed() (plan.Offsets, error) {
	offsets := plan.Offsets{}
	for _, o := range a.Offsets {
		if o.Partition < 0 || int(o.Partition) >= len(a.Offsets) { // a task commits an offset for each partition
			return nil, fmt.Errorf("it has an offset for partition %d, but too few others", o.Partition)
		}
		offsets.Set(o.Topic, o.Partition, o.Offset)
	}
	return offsets, nil
}
