package schemas

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/topology/serde"
)

const (
	// maxDensity limits the values that one byte of Avro can stand for. Ordinary schemas have two or three.
	maxDensity = 32
	// maxBranchBytes limits the texts of the branches of a union at the top of a schema. Each is compiled separately, with its own
	// copy of the types that they share.
	maxBranchBytes = 4 * maxText
)

func (s *Schema) parseAvro(sources []source) (err error) {
	var (
		named  avro.SchemaCache
		parsed *avro.Schema
	)
	for _, source := range sources {
		if parsed, err = named.Parse(source.text); err != nil {
			return err
		}
	}
	if len(sources) > 1 {
		if parsed, err = parsed.Root().Schema(); err != nil { // with the definitions of its references
			return err
		}
	}
	root := parsed.Root()
	cost := avroCost{named: map[string]*avro.SchemaNode{}, known: map[*avro.SchemaNode]avroSize{}}
	cost.define(root)
	if cost.repeat(cost.of(root, ""), 5); cost.density > maxDensity { // a record has at least its prefix
		return fmt.Errorf("one byte of its data could stand for more than %d values", maxDensity)
	}
	if len(root.Branches) == 0 {
		s.Types = []*Type{{Format: sr.TypeAvro, Name: AvroName(root), Avro: func() (*avro.Schema, error) { return parsed, nil }, density: cost.density}}
		return nil
	}
	var compiled atomic.Int64
	branch := func(i int) (*avro.Schema, error) {
		if compiled.Load() > maxBranchBytes {
			return nil, invalid("the branches of its union are larger than %d MiB together", maxBranchBytes>>20)
		}
		one, err := root.Branches[i].Schema()
		if err == nil {
			compiled.Add(int64(len(one.String())))
		}
		return one, err
	}
	records := 0
	isRecord := func(n *avro.SchemaNode) bool {
		return n.Type == "record" || n.Type == "error" || cost.named[n.Type] != nil
	}
	for i := range root.Branches {
		if isRecord(&root.Branches[i]) {
			records++
		}
	}
	for i := range root.Branches {
		s.Types = append(s.Types, &Type{
			Format: sr.TypeAvro, Name: AvroName(&root.Branches[i]), Index: binary.AppendVarint(nil, int64(i)), density: cost.density,
			Avro: sync.OnceValues(func() (*avro.Schema, error) { return branch(i) }), Several: records > 1 && isRecord(&root.Branches[i]),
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

// AvroName returns the full name of a named type, or else its kind.
func AvroName(n *avro.SchemaNode) string {
	switch {
	case n.Type != "record" && n.Type != "error" && n.Type != "enum" && n.Type != "fixed":
		return n.Type
	case n.Namespace == "" || strings.Contains(n.Name, "."):
		return n.Name
	}
	return n.Namespace + "." + n.Name
}

// avroCost finds out how much work a byte of data can cause. Nulls and records take no bytes. So a schema of 60 records, each with two
// fields of the one before, describes 2^60 values that are all encoded as nothing.
type avroCost struct {
	named map[string]*avro.SchemaNode
	known map[*avro.SchemaNode]avroSize
	// density is the greatest number of values for each byte.
	density float64
}

// avroSize is the number of values and the least number of bytes of a type, without the contents of arrays, maps and unions.
type avroSize struct{ values, bytes float64 }

func (c *avroCost) define(n *avro.SchemaNode) {
	if n == nil {
		return
	}
	if name := AvroName(n); name != n.Type {
		c.named[name] = n
	}
	for i := range n.Fields {
		c.define(&n.Fields[i].Type)
	}
	for i := range n.Branches {
		c.define(&n.Branches[i])
	}
	c.define(n.Items)
	c.define(n.Values)
}

// repeat notes a type that the data can contain many times, each time with further bytes.
func (c *avroCost) repeat(s avroSize, further float64) {
	c.density = max(c.density, s.values/(min(s.bytes, 1<<20)+further)) // bytes that no record has must not excuse values
}

func (c *avroCost) of(n *avro.SchemaNode, namespace string) avroSize {
	switch n.Type {
	case "null":
		return avroSize{1, 0}
	case "fixed":
		return avroSize{1, float64(min(n.Size, 1))}
	case "record", "error":
		return c.ofRecord(n)
	case "array":
		c.repeat(c.of(n.Items, namespace), 0)
	case "map":
		c.repeat(c.of(n.Values, namespace), 1)
	case "union":
		for i := range n.Branches {
			c.repeat(c.of(&n.Branches[i], namespace), 1)
		}
	case "boolean", "int", "long", "float", "double", "string", "bytes", "enum":
	default:
		for _, name := range []string{namespace + "." + n.Type, n.Type} {
			if defined := c.named[name]; defined != nil && (name == n.Type || !strings.Contains(n.Type, ".")) {
				return c.of(defined, "")
			}
		}
	}
	return avroSize{1, 1}
}

func (c *avroCost) ofRecord(n *avro.SchemaNode) avroSize {
	size, known := c.known[n]
	if known {
		return size
	}
	c.known[n] = avroSize{1, 1} // for a record that contains itself
	size.values = 1
	name := AvroName(n)
	for i := range n.Fields {
		field := c.of(&n.Fields[i].Type, name[:max(0, strings.LastIndexByte(name, '.'))])
		size.values, size.bytes = size.values+field.values, size.bytes+field.bytes
	}
	c.known[n] = size
	return size
}
