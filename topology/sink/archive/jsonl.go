package archive

import (
	"bytes"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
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
	encoder := jsontext.NewEncoder(&text, fileformat.JSONOptions)
	for _, r := range rows {
		if err := jsonv2.MarshalEncode(encoder, r); err != nil {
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
