package pgsource

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
)

// relation holds the index of each field's column in the tuples of one leaf. Partitions can order their columns differently.
type relation []int

// addRelation handles the description that the server sends before a leaf's first change, and after the leaf was altered.
// It describes the leaf at the time of the change, which can be long ago.
func (f *follower) addRelation(ctx context.Context, m *pglogrepl.RelationMessage) error {
	if !f.table.hasLeaf(m.RelationID) {
		if err := f.refreshTable(ctx); err != nil {
			return err
		}
	}
	if !f.table.hasLeaf(m.RelationID) {
		return fmt.Errorf("%w: %s is no longer one of its partitions", errStale, m.RelationName)
	}
	var indexes relation
	for _, field := range f.table.fields {
		c := field.column
		i := slices.IndexFunc(m.Columns, func(sent *pglogrepl.RelationMessageColumn) bool { return sent.Name == c.Name })
		if i < 0 || m.Columns[i].DataType != c.Type {
			return fmt.Errorf("%w: column %q was altered", errStale, c.Name)
		}
		const inReplicaIdentity = 1
		if c.InKey && m.Columns[i].Flags&inReplicaIdentity == 0 {
			return fmt.Errorf("%w: the replica identity of %s lacks the primary key", errStale, m.RelationName)
		}
		indexes = append(indexes, i)
	}
	f.relations[m.RelationID] = indexes
	return nil
}

func (f *follower) apply(message pglogrepl.Message) error {
	switch m := message.(type) {
	case *pglogrepl.InsertMessage:
		return f.replaceRow(f.relations[m.RelationID], nil, m.Tuple)
	case *pglogrepl.UpdateMessage:
		return f.replaceRow(f.relations[m.RelationID], m.OldTuple, m.NewTuple)
	case *pglogrepl.DeleteMessage:
		return f.replaceRow(f.relations[m.RelationID], m.OldTuple, nil)
	case *pglogrepl.TruncateMessage:
		for _, l := range f.table.leaves {
			if !slices.Contains(m.RelationIDs, l.OID) {
				return fmt.Errorf("%w: some of its partitions were truncated", errStale)
			}
		}
		return f.out.Clear(time.UnixMicro(f.current.CommitMicros))
	}
	return nil
}

// replaceRow emits an insert, update or delete. An update has an old tuple if its key changed, or with REPLICA IDENTITY FULL.
func (f *follower) replaceRow(r relation, oldTuple, newTuple *pglogrepl.TupleData) error {
	at := time.UnixMicro(f.current.CommitMicros)
	before := change{texts: r.texts(oldTuple), time: at, deleted: true}
	if newTuple == nil {
		return f.out.emit(f.table, before)
	}
	after := change{texts: r.texts(newTuple), time: at}
	keyChanged := false
	for i, field := range f.table.fields {
		if newTuple.Columns[r[i]].DataType == pglogrepl.TupleDataTypeToast {
			if oldTuple == nil || before.texts[i] == nil {
				return fmt.Errorf("%w: an update omitted the large value of column %q, which REPLICA IDENTITY FULL prevents", errStale, field.column.Name)
			}
			after.texts[i] = before.texts[i]
		}
		if field.inKey && oldTuple != nil && !bytes.Equal(before.texts[i], after.texts[i]) {
			keyChanged = true
		}
	}
	if keyChanged {
		if err := f.out.emit(f.table, before); err != nil {
			return err
		}
	}
	return f.out.emit(f.table, after)
}

// texts returns a tuple's text for each field, or nil if there is no tuple.
func (r relation) texts(tuple *pglogrepl.TupleData) [][]byte {
	if tuple == nil {
		return nil
	}
	texts := make([][]byte, len(r))
	for i, index := range r {
		texts[i] = tuple.Columns[index].Data
	}
	return texts
}
