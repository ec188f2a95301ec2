package schemas

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/schema/avro"
	"github.com/leatlog/leat/topology/serde"
)

func (s *Schema) parseAvro(sources []source) error {
	var texts []string
	for _, source := range sources {
		texts = append(texts, source.text)
	}
	root, err := avro.Parse(texts...)
	if err != nil {
		return err
	}
	if len(root.Branches) == 0 {
		s.Types = []*Type{{Format: sr.TypeAvro, Name: root.Label(), Avro: root, Text: texts[len(texts)-1]}}
		if root.Kind == avro.Bytes {
			s.Types[0].bare = true
			s.choose = func(data []byte) (*Type, []byte, error) {
				return s.Types[0], append(binary.AppendVarint(nil, int64(len(data))), data...), nil
			}
		}
		return nil
	}
	records := 0
	for _, branch := range root.Branches {
		if branch.Kind == avro.Record {
			records++
		}
	}
	for i, branch := range root.Branches {
		s.Types = append(s.Types, &Type{
			Format: sr.TypeAvro, Name: branch.Label(), Index: binary.AppendVarint(nil, int64(i)),
			Avro: branch, Several: records > 1 && branch.Kind == avro.Record,
		})
	}
	s.choose = func(data []byte) (*Type, []byte, error) {
		i, n := binary.Varint(data)
		if n <= 0 || i < 0 || i >= int64(len(s.Types)) {
			return nil, nil, fmt.Errorf("%w: the data selects no branch of its Avro union", serde.ErrFormat)
		}
		return s.Types[i], data[n:], nil
	}
	return nil
}

// InRecord returns the part of the Avro data that is written to a Kafka record. That is all of it, except that a
// top-level bytes value loses its length prefix.
func (t *Type) InRecord(data []byte) []byte {
	if !t.bare {
		return data
	}
	_, n := binary.Varint(data)
	return data[n:]
}
