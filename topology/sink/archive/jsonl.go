package archive

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"

	"github.com/leatlog/leat/topology/internal/fileformat"
)

// jsonLines is the default [fileformat.Format].
type jsonLines struct{}

func newJSONLines(reflect.Type) (fileformat.Format, error) { return jsonLines{}, nil }

func (jsonLines) Extension() string { return "jsonl" }

func (jsonLines) Encode(rows []any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	for _, r := range rows {
		if err := encoder.Encode(r); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

func (jsonLines) Merge(file io.Writer, parts []*io.SectionReader) error {
	for _, part := range parts {
		if _, err := io.Copy(file, part); err != nil {
			return err
		}
	}
	return nil
}
