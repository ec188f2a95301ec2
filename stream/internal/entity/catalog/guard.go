package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// Guard decides whether a program may use an entity. It is not safe for concurrent use.
type Guard struct {
	Client *client.Client
	Entity *entityinfo.Entity
	// App is the id of the program's app.
	App string

	// passed caches the offsets up to which an earlier scan found no unreadable event. Its key combines the topic ID and
	// the types that the scan looked for.
	passed map[string][]int64
}

// Compare checks whether the program can run its entities and continue to read events, and adds any objections to
// compared. It doesn't write to the cluster.
func Compare(ctx context.Context, c *client.Client, compared *deploy.Comparison) error {
	for i := range compared.Program.Entities {
		g := &Guard{Client: c, Entity: &compared.Program.Entities[i], App: compared.App}
		if err := CheckEvents(ctx, c, g.Entity.Name, g.App); errors.Is(err, ErrLost) {
			compared.Refuse(err.Error())
			continue
		} else if err != nil {
			return err
		}
		found, err := g.Check(ctx)
		if refused, ok := errors.AsType[refusal](err); ok {
			compared.Refuse(string(refused))
		} else if err != nil {
			return err
		}
		compared.Amend(found)
	}
	for _, t := range compared.Program.Topics {
		if compared.Refusal != "" || !compared.Program.ReadsEvents(t.Topic) {
			continue
		}
		err := CheckReader(ctx, c, compared.App, t.Topic)
		if _, isRefused := errors.AsType[*report.HistoryError](err); isRefused {
			compared.Refuse(err.Error())
		} else if err != nil {
			return err
		}
	}
	return nil
}

// CheckOwners returns an error if one of the manifest's entities belongs to another app, unless the entity names that
// app as its FormerApp. It skips catalogs that the client isn't authorized to read.
func CheckOwners(ctx context.Context, c *client.Client, m *manifest.Manifest) error {
	for i, e := range m.Entities {
		last, err := Read(ctx, c, e.Name)
		if err == nil && last.App != e.FormerApp {
			g := &Guard{Client: c, Entity: &m.Entities[i], App: m.App}
			err = g.checkWriter(ctx, Entry{App: last.App})
		}
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) {
			return err
		}
	}
	return nil
}

// refusal is the reason why an app must not write the events of an entity.
type refusal string

func (r refusal) Error() string { return string(r) }

// Check returns the type changes that would make the program misread stored data. It returns an error if the app must
// not write the entity's events. It doesn't write to the cluster.
func (g *Guard) Check(ctx context.Context) ([]deploy.Difference, error) {
	last, err := Read(ctx, g.Client, g.Entity.Name)
	if err == nil {
		err = g.checkWriter(ctx, last)
	}
	if err != nil {
		return nil, err
	}
	next, found, err := g.Succeed(ctx, last, false)
	if err != nil {
		return nil, err
	}
	if err := g.checkWantedPartitions(int32(next.Partitions)); err != nil {
		return nil, err
	}
	return found, g.checkPlacement(ctx, next.Splits.Lineage)
}

// Claim makes the app the entity's writer and records the program's types. If the program would misread stored data,
// Claim returns the differences and changes nothing. The catalog topic must exist, and the process must be a member
// of its group.
func (g *Guard) Claim(ctx context.Context) ([]deploy.Difference, error) {
	for lost := false; ; lost = true {
		last, err := read(ctx, g.Client, g.Entity.Name, func(Entry) {})
		if err == nil {
			err = g.checkWriter(ctx, last)
		}
		if err != nil {
			return nil, err
		}
		members, err := plantopic.CountServing(ctx, g.Client, g.App)
		if err != nil {
			return nil, err
		}
		program, found, err := g.Succeed(ctx, last, members <= 1)
		if err != nil || len(found) > 0 {
			return found, err
		}
		if lost && last.App == g.App && samePrograms(last.Program, program) { // another of the app's processes wrote an equivalent entry
			return nil, nil
		}
		if _, err := Replace(ctx, g.Client, g.Entity.Name, last, Entry{App: g.App, Program: program}); !errors.Is(err, ErrChanged) {
			return nil, err
		}
	}
}

// checkWriter returns a [refusal] unless the app may record events.
func (g *Guard) checkWriter(ctx context.Context, last Entry) error {
	name := g.Entity.Name
	if last.Importing {
		return refusal(fmt.Sprintf("an import into the entity %s is running or was interrupted: "+
			"wait for it to finish, or run it again (to keep only what it has written so far, import an empty file)", name))
	}
	if last.App == "" || last.App == g.App {
		return nil
	}
	isRunning, err := plantopic.IsRunning(ctx, g.Client, last.App)
	switch takesOver := last.App == g.Entity.FormerApp; {
	case takesOver && isRunning:
		return refusal(fmt.Sprintf("the app %q still runs the entity %s, and two apps would record different events with the same versions: "+
			"stop it first (a process that was killed, or has a Config.InstanceID, counts until its session ends)", last.App, name))
	case takesOver || (err != nil && !errors.Is(err, client.ErrNotAuthorized)):
		return err
	case !isRunning && err == nil: // if the entity's topics are gone, the previous owner can't resume anyway
		if topics, err := g.Client.Topics(ctx, entityinfo.Outcomes.Of(name)); err != nil || len(topics) == 0 {
			return err
		}
	}
	return refusal(fmt.Sprintf("the entity %s belongs to the app %q, and two apps would record different events with the same versions: "+
		"use that AppID, or stop that app and give the entity the option FormerApp(%[2]q)", name, last.App))
}

// Succeed returns the program description for the entry that follows last, and any type changes that would make the
// program misread stored data. Set alone if no other process can be writing events.
func (g *Guard) Succeed(ctx context.Context, last Entry, alone bool) (next *Program, found []deploy.Difference, err error) {
	next = &Program{Types: g.Entity.Types}
	if err := g.checkPartitions(ctx, last.Program, next); err != nil {
		return nil, nil, err
	}
	next.Splits, err = currentSplits(ctx, g.Client, g.Entity.Name, last.Program)
	if err != nil {
		return nil, nil, err
	}
	if last.Program == nil { // the stored events' types are unknown, so check them all
		_, _, found, err = g.checkEvents(ctx, nil, &Program{})
		return next, found, err
	}
	var events, messages []entityinfo.Type
	since := last.Program
	for i, t := range slices.Concat(last.Program.Types, last.Program.Earlier) {
		switch _, misreads := g.Entity.Change(t); {
		case !misreads:
		case t.Kind != entityinfo.EventKind:
			messages = append(messages, t)
		case i < len(last.Program.Types):
			events = append(events, t)
			since = &Program{}
		case !slices.ContainsFunc(events, func(other entityinfo.Type) bool { return sameTypes(t, other) }):
			events = append(events, t)
		}
	}
	if len(events) > 0 {
		var id string
		var ends []int64
		if id, ends, found, err = g.checkEvents(ctx, events, since); err != nil {
			return nil, nil, err
		}
		if !alone && len(found) == 0 {
			next.Earlier = events
			next.Checked = ends
			next.CheckedIn = id
		}
	}
	waiting, err := g.checkMessages(ctx, messages, last.App)
	return next, append(found, waiting...), err
}

func sameTypes(a, b entityinfo.Type) bool {
	return a.Name == b.Name && a.Shape.Sum() == b.Shape.Sum() && slices.Equal(a.Removed, b.Removed)
}

// head decodes only the type name of an event or a message.
type head struct{ Type string }

// checkEvents scans the events of the given types, or all events if types is nil. It returns one difference for each
// type with an event that the program would misread, along with the topic's ID and end offsets. The scan resumes at
// since.Checked.
func (g *Guard) checkEvents(ctx context.Context, types []entityinfo.Type, since *Program) (id string, ends []int64, found []deploy.Difference, err error) {
	name := entityinfo.Events.Of(g.Entity.Name)
	topics, err := g.Client.Topics(ctx, name)
	if err != nil || topics[name] == nil {
		return "", nil, nil, err
	}
	id = plantopic.TopicID(topics[name].ID)
	search := fmt.Sprint(id, types)
	from := since.Checked
	if g.passed[search] != nil || since.CheckedIn != id {
		from = g.passed[search]
	}
	failed := map[string]bool{}
	for i, p := range topics[name].All() {
		begin := int64(0)
		if i < len(from) {
			begin = from[i]
		}
		end, err := g.Client.ListOffset(ctx, p, client.LatestOffset)
		if err != nil {
			return "", nil, nil, err
		}
		err = g.Client.ReadCommitted(ctx, p, begin, end, func(r *plan.Record) error {
			var h head
			_ = json.Unmarshal(r.Value, &h) // invalid JSON counts as an unknown type
			i := slices.IndexFunc(types, func(t entityinfo.Type) bool { return t.Name == h.Type })
			otherType := i < 0 && types != nil
			if !isEvent(r) || failed[h.Type] || otherType {
				return nil
			}
			what := fmt.Sprintf("it does not understand the events of the type %.100q", h.Type)
			var misread error
			if i < 0 && g.Entity.Code != nil {
				misread = g.Entity.Code.CheckEvent(r.Value)
			}
			for _, t := range types { // the list can hold several earlier versions of one type
				if t.Name == h.Type && misread == nil {
					what, _ = g.Entity.Change(t)
					misread = g.Entity.CheckStored(t, r.Value)
				}
			}
			if misread == nil {
				return nil
			}
			failed[h.Type] = true
			found = append(found, g.refusal(what,
				deploy.Manual("keep the type as it was, and convert it to a new one with Upgrade").
					Noting(fmt.Sprintf("%v has such an event at offset %d: %v", p, r.Offset, misread)).Keeping(),
				deploy.Manual("give a renamed type a method StoredName, and a renamed field a json tag").If("only a name has changed")))
			if len(found) == len(types) || len(found) == maxFound {
				return errEnough
			}
			return nil
		})
		if errors.Is(err, errEnough) {
			break
		} else if err != nil {
			return "", nil, nil, err
		}
		ends = append(ends, end)
	}
	if len(found) == 0 {
		g.passed = map[string][]int64{search: ends}
	}
	return id, ends, found, nil
}

// maxFound is the maximum number of unreadable types to report in one error.
const maxFound = 20

var errEnough = errors.New("enough records")

// checkMessages returns one difference for each type with a waiting message that the program wouldn't understand. It
// ignores commands from callers, who will receive an error and can send them again. app is the app that has consumed
// the commands so far.
func (g *Guard) checkMessages(ctx context.Context, types []entityinfo.Type, app string) (found []deploy.Difference, err error) {
	if len(types) == 0 {
		return nil, nil
	}
	commands, pending := entityinfo.Commands.Of(g.Entity.Name), entityinfo.Pending.Of(g.Entity.Name)
	topics, err := g.Client.Topics(ctx, commands, pending)
	if err != nil {
		return nil, err
	}
	var committed map[client.Partition]client.Offset
	if app != "" {
		if committed, err = g.Client.CommittedSoFar(ctx, app, nil); err != nil {
			return nil, err
		}
	}
	offsets := plantopic.SalvageOffsets(committed)
	misread := map[string]deploy.Difference{} // keyed by the message's location
	check := func(place string, message []byte) {
		var h head
		_ = json.Unmarshal(message, &h) // invalid JSON matches none of the types
		i := slices.IndexFunc(types, func(t entityinfo.Type) bool { return t.Name == h.Type })
		delete(misread, place)
		if i < 0 {
			return
		}
		err := g.Entity.CheckStored(types[i], message)
		what, _ := g.Entity.Change(types[i])
		if err != nil {
			misread[place] = g.refusal(what, deploy.Manual("keep the type and its function until none is left").
				Noting(fmt.Sprintf("one is waiting in %s: %v", place, err)).To("finish the waiting messages", deploy.KeepsData))
		}
	}
	for _, t := range topics {
		for _, p := range t.All() {
			if err := g.Client.ReadCommitted(ctx, p, offsets.Processed(p), client.LatestOffset, func(r *plan.Record) error {
				_, hasCaller := plan.FindHeader(r.Headers, plan.HeaderCall)
				switch kind, _, _ := entityinfo.SplitPendingKey(r.Key); {
				case p.Topic == commands && !hasCaller:
					check(fmt.Sprintf("%v at offset %d", p, r.Offset), r.Value)
				case p.Topic == pending && kind != entityinfo.ParkedRow: // parked messages are already waiting for a fix
					var row entityinfo.PendingRow[json.RawMessage]
					_ = json.Unmarshal(r.Value, &row) // a tombstone has no message
					check(fmt.Sprintf("%v with the key %q", p, r.Key), row.Message)
				}
				return nil
			}); err != nil {
				return nil, err
			}
		}
	}
	for _, place := range slices.Sorted(maps.Keys(misread)) {
		if d := misread[place]; !slices.ContainsFunc(found, func(other deploy.Difference) bool { return other.What == d.What }) {
			found = append(found, d)
		}
	}
	return found, nil
}

// refusal returns the difference for a stored type that the program would misread.
func (g *Guard) refusal(what string, choices ...deploy.Choice) deploy.Difference {
	removed := deploy.Manual("declare it with Removed").If("a field is no longer needed")
	removed.Cost = deploy.LosesSomeData
	return deploy.Refusal(g.Entity.Name, what, append(choices, removed)...)
}
