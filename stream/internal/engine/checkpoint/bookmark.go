package checkpoint

import "github.com/leatlog/leat/internal/plan"

// Bookmark is the part of a [Commit] with which another task can continue in the same input partition. An offset isn't enough:
// the partition time decides which records are late, and a sorter may have released records beyond the offset.
type Bookmark struct {
	Offset int64 `cbor:"1,keyasint,omitzero" unit:"offset"`
	Input  Input `cbor:"2,keyasint,omitzero"`
}

// Bookmark returns the commit's bookmark.
func (c Commit) Bookmark() Bookmark {
	b := Bookmark{Offset: max(0, c.Offset), Input: c.Checkpoint.Input}
	b.Input.Postponed = 0
	b.Input.Failures = nil
	return b
}

// Includes reports whether a record had been processed at the bookmark. It ignores the turn's rank, because programs number
// their sources differently.
func (b *Bookmark) Includes(offset int64, turn plan.Turn) bool {
	if sorter := b.Input.Sorter; sorter != nil && sorter.Released != nil {
		turn.Rank = sorter.Released.Turn.Rank
	}
	return offset < b.Offset || b.Input.Processed(SortKey{Turn: turn, Offset: offset})
}

// Checkpoint returns the checkpoint for a new task that continues at the bookmark, and whose source has the given rank.
func (b *Bookmark) Checkpoint(rank int32) Checkpoint {
	c := Initial()
	c.Input = b.Input
	if sorter := b.Input.Sorter; sorter != nil && sorter.Released != nil {
		released := *sorter.Released
		released.Turn.Rank = rank
		c.Input.Sorter = &Sorter{ReadUntil: sorter.ReadUntil, Released: &released}
	}
	return c
}

// storedBookmark lacks Bookmark's methods, which the encoder must not call.
type storedBookmark Bookmark

// MarshalText implements encoding.TextMarshaler. Plain JSON would garble the bytes in a turn's path.
func (b Bookmark) MarshalText() ([]byte, error) {
	text, err := bookmarkFormat.encode(storedBookmark(b))
	return []byte(text), err
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bookmark) UnmarshalText(text []byte) error {
	return bookmarkFormat.decode(string(text), (*storedBookmark)(b))
}
