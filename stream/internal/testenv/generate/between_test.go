package generate

import (
	"testing"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

func TestEachCauseHasTheResultOfOneProgram(t *testing.T) {
	records := func(values string) (list []model.Record) {
		for _, v := range values {
			list = append(list, model.Record{Value: string(v)})
		}
		return list
	}
	byCause := func(values string) map[model.Cause][]model.Record {
		results := map[model.Cause][]model.Record{}
		for i, r := range records(values) {
			results[model.Cause{At: int64(i)}] = []model.Record{r}
		}
		return results
	}
	b := boundsOf(byCause("aBC"), byCause("abc"))
	for stream, isRight := range map[string]bool{"abc": true, "aBc": true, "aBC": true, "bc": false, "aabc": false, "aC": false, "abBC": false, "abcx": false} {
		if err := b.check(bagOf(records(stream))); (err == nil) != isRight {
			t.Errorf("the check of %s has returned %v", stream, err)
		}
	}
}
