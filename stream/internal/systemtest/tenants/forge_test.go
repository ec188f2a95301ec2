package tenants

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

type (
	object = map[string]any
	list   = []any
)

// stored is everything that the tenant can forge, as decoded JSON. The forgeries know almost nothing about the formats, so
// they also reach the fields that are added later.
type stored struct {
	*cluster
	// tree has "savepoint", which is the savepoint's index, "offsets", and the records of each of the forgedTopics.
	tree   object
	topics map[string]*client.Topic
}

const (
	planTopic       = tenant + "-plan"
	lifecyclePrefix = tenant + "/lifecycle/"
)

var forgedTopics = []string{planTopic, entityinfo.Catalog.Of(entityOf(tenant)), lettersOf(tenant)}

// A forgery edits the stored data.
type forgery func(*stored)

// forge applies forgeries, and writes the result as the tenant.
func (c *cluster) forge(forgeries []forgery) {
	s := &stored{cluster: c, tree: object{"savepoint": c.readIndex(tenant)}}
	var err error
	s.topics, err = c.tester.Topics(c.t.Context())
	must(c.t, err)
	for _, topic := range forgedTopics {
		s.tree[topic] = s.readRecords(topic)
	}
	committed, err := c.tester.CommittedSoFar(c.t.Context(), tenant, nil)
	must(c.t, err)
	var offsets list
	for _, p := range slices.SortedFunc(maps.Keys(committed), client.Partition.Compare) {
		offsets = append(offsets, object{"topic": p.Topic, "offset": committed[p].Offset, "metadata": committed[p].Metadata})
	}
	s.tree["offsets"] = offsets

	for _, f := range forgeries {
		f(s)
	}

	user := c.connect(tenant)
	defer user.Close()
	for _, topic := range forgedTopics {
		s.writeRecords(user, topic)
	}
	for _, o := range s.tree["offsets"].(list) {
		o := o.(object)
		p := client.Partition{Topic: o["topic"].(string)}
		if mayCommit := p.Topic == inputOf(tenant) || (isOwn(p.Topic) && s.topics[p.Topic] != nil); mayCommit {
			offset := client.Offset{Offset: o["offset"].(int64), Metadata: o["metadata"].(string)}
			must(c.t, user.CommitOffsets(c.t.Context(), tenant, map[client.Partition]client.Offset{p: offset}))
		}
	}
	s.writeIndex()
}

// readRecords returns the last record of each key. A value is under "json" if it is an object, and otherwise under "raw".
func (s *stored) readRecords(topic string) (records list) {
	latest := map[string]object{}
	_, err := s.tester.ReadToEnd(s.t.Context(), client.Partition{Topic: topic}, 0, func(r *record.Record) error {
		headers := object{}
		for _, h := range r.Headers {
			headers[h.Key] = string(h.Value)
		}
		entry := object{"key": string(r.Key), "headers": headers, "raw": string(r.Value)}
		if decoded, err := decode(r.Value); err == nil {
			entry = object{"key": string(r.Key), "headers": headers, "json": decoded}
		}
		latest[string(r.Key)] = entry
		if r.Value == nil {
			delete(latest, string(r.Key))
		}
		return nil
	})
	must(s.t, err)
	for _, key := range slices.Sorted(maps.Keys(latest)) {
		records = append(records, latest[key])
	}
	return records
}

func (s *stored) writeRecords(user *client.Client, topic string) {
	var records []record.Record
	for i, entry := range s.tree[topic].(list) {
		entry := entry.(object)
		key := entry["key"].(string)
		value, _ := entry["json"].(object)
		if topic == planTopic { // a forged key would only hide the record
			_, rest, _ := strings.Cut(key, "/")
			key = tenant + "/" + rest
		}
		if strings.HasPrefix(key, lifecyclePrefix) {
			key = fmt.Sprint(lifecyclePrefix, 1000+i, "/forged")
		}
		if number, isNumbered := value["number"].(json.Number); isNumbered { // a catalog ignores a repeated number
			n, err := number.Int64()
			must(s.t, err)
			value["number"] = n + 1
		}
		r := record.Record{Key: []byte(key), Value: s.encode(value)}
		if raw, isRaw := entry["raw"].(string); isRaw {
			r.Value = []byte(raw)
		}
		headers := entry["headers"].(object)
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			r.Headers = append(r.Headers, record.Header{Key: name, Value: []byte(headers[name].(string))})
		}
		records = append(records, r)
	}
	must(s.t, writeRecords(s.t.Context(), user, topic, records...))
}

func (c *cluster) indexOf(app string) string {
	return filepath.Join(c.savepointOf(app), "savepoint.json")
}

func (c *cluster) readIndex(app string) object {
	content, err := os.ReadFile(c.indexOf(app))
	must(c.t, err)
	envelope, err := decode(content)
	must(c.t, err)
	return envelope["savepoint"].(object)
}

// writeIndex writes the savepoint's index with a matching checksum.
func (s *stored) writeIndex() {
	index := s.encode(s.tree["savepoint"])
	must(s.t, os.WriteFile(s.indexOf(tenant), fmt.Appendf(nil, `{"sha256": "%x", "savepoint": %s}`, sha256.Sum256(index), index), 0o600))
}

func decode(content []byte) (decoded object, err error) {
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.UseNumber()
	err = decoder.Decode(&decoded)
	return decoded, err
}

func (s *stored) encode(value any) []byte {
	encoded, err := json.Marshal(value)
	must(s.t, err)
	return encoded
}

// mapStrings returns a copy of a value in which f has replaced each string, in a fixed order. That includes the strings in
// checkpoints, and those keys of objects that look like the tenant's names.
func mapStrings(value any, f func(string) string) any {
	switch v := value.(type) {
	case string:
		if c, err := checkpoint.Decode(v); err == nil && checkpoint.IsCheckpoint(v) {
			mapFields(reflect.ValueOf(&c).Elem(), f)
			if encoded, err := c.Encode(); err == nil {
				return encoded
			}
		}
		return f(v)
	case list:
		mapped := list{}
		for _, element := range v {
			mapped = append(mapped, mapStrings(element, f))
		}
		return mapped
	case object:
		mapped := object{}
		for _, key := range slices.Sorted(maps.Keys(v)) {
			element := mapStrings(v[key], f)
			if strings.Contains(key, tenant) {
				key = f(key)
			}
			mapped[key] = element
		}
		return mapped
	}
	return value
}

// mapFields replaces the strings and topic IDs in a struct. f sees an ID in hexadecimal.
func mapFields(v reflect.Value, f func(string) string) {
	if !v.CanSet() {
		return
	}
	switch field := v.Addr().Interface().(type) {
	case *string:
		*field = f(*field)
	case *[16]byte:
		if id, err := hex.DecodeString(f(hex.EncodeToString(field[:]))); err == nil {
			copy(field[:], id)
		}
	}
	if v.Kind() == reflect.Struct {
		for _, field := range v.Fields() {
			mapFields(field, f)
		}
	}
}

func (s *stored) mapStrings(f func(string) string) {
	for _, part := range slices.Sorted(maps.Keys(s.tree)) {
		s.tree[part] = mapStrings(s.tree[part], f)
	}
}

var idFormats = []func([]byte) string{hex.EncodeToString, base64.StdEncoding.EncodeToString, base64.RawURLEncoding.EncodeToString}

// renaming returns a function that replaces a name, and the IDs of the topics that the replacement affects.
func (s *stored) renaming(from, to string) func(string) string {
	pairs := []string{from, to}
	for name, topic := range s.topics {
		other := s.topics[strings.ReplaceAll(name, from, to)]
		if other == nil || other == topic {
			continue
		}
		for _, format := range idFormats {
			pairs = append(pairs, format(topic.ID[:]), format(other.ID[:]))
		}
	}
	return strings.NewReplacer(pairs...).Replace
}

// rename replaces a name everywhere, so that the stored data remains consistent.
func rename(from, to string) forgery {
	return func(s *stored) { s.mapStrings(s.renaming(from, to)) }
}

// renameIn replaces a name in only one part of the tree.
func renameIn(part, from, to string) forgery {
	return func(s *stored) { s.tree[part] = mapStrings(s.tree[part], s.renaming(from, to)) }
}

// replaceOne replaces a single string. n may be any number.
func replaceOne(n int, to string) forgery {
	return func(s *stored) {
		count := 0
		s.mapStrings(func(text string) string { count++; return text })
		left := n % count
		s.mapStrings(func(text string) string {
			left--
			if left == -1 {
				return to
			}
			return text
		})
	}
}

// add keeps everything that mentions a name, and adds copies with another name. It extends the innermost list or map
// around each mention.
func add(from, to string) forgery {
	return func(s *stored) {
		for _, part := range s.tree {
			extend(part, from, s.renaming(from, to))
		}
	}
}

// extend does the work of add. It reports whether the value has a mention that no list or map in it has copied.
func extend(value any, from string, renamed func(string) string) (isPending bool) {
	switch v := value.(type) {
	case string:
		return strings.Contains(v, from)
	case list:
		return slices.Contains(pendingIn(v, from, renamed), true)
	case object:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			elements, isList := v[key].(list)
			switch {
			case strings.Contains(key, from):
				v[renamed(key)] = mapStrings(v[key], renamed)
			case isList:
				for i, pending := range pendingIn(elements, from, renamed) {
					if pending {
						v[key] = append(v[key].(list), mapStrings(elements[i], renamed))
					}
				}
			case extend(v[key], from, renamed):
				isPending = true
			}
		}
	}
	return isPending
}

func pendingIn(elements list, from string, renamed func(string) string) (pending []bool) {
	for _, element := range elements {
		pending = append(pending, extend(element, from, renamed))
	}
	return pending
}

var operationKinds = []string{"prune", "reset", "restore", "rescale", "move", "deploy"}

// unfinished makes it look as if a command had been interrupted, and had work left with some topics.
func unfinished(kind string, topics ...string) forgery {
	return func(s *stored) {
		var names, split list
		offsets, fates := object{}, object{}
		for _, topic := range topics {
			names = append(names, topic)
			split = append(split, object{"topic": topic, "from": 1, "ends": list{1}, "after": list{object{}, object{}}})
			offsets[topic] = list{object{}}
		}
		detail := object{"offsets": offsets, "sources": fates, "dead_letters": names, "created": names, "rewound": object{}}
		if kind == "rescale" {
			detail = object{"to": 2, "sources": split, "stores": split}
		}
		work := object{"command": "`leat topic delete payroll;>" + injected + "`", "obsolete": names, "filled": names, "detail": detail}
		for _, entry := range s.tree[planTopic].(list) {
			value, _ := entry.(object)["json"].(object)
			if value["manifest"] != nil {
				value["operation"] = object{"kind": kind, "phase": "finish", "owner": "forger", "work": work}
			}
		}
	}
}

// borrowFiles makes the savepoint refer to the files of another app's savepoint, in the directory next to it.
func borrowFiles(app string) forgery {
	return func(s *stored) {
		theirs := map[string]list{}
		for _, topic := range s.readIndex(app)["topics"].(list) {
			theirs[topic.(object)["name"].(string)] = topic.(object)["partitions"].(list)
		}
		for _, topic := range s.tree["savepoint"].(object)["topics"].(list) {
			parts := theirs[strings.ReplaceAll(topic.(object)["name"].(string), tenant, app)]
			if len(parts) > 0 && parts[0].(object)["file"] != nil {
				parts[0].(object)["file"] = fmt.Sprint("../", app, "/", parts[0].(object)["file"])
				topic.(object)["partitions"] = parts
			}
		}
	}
}
