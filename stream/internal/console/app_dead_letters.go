package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/stream/internal/lifecycle/declared"
	"github.com/leatlog/leat/stream/internal/lifecycle/redrive"
	"github.com/leatlog/leat/stream/internal/manifest"
)

const (
	// The page counts at most countedDeadLetters per topic, and groups them into at most maxCauses causes.
	countedDeadLetters, maxCauses = 100_000, 50
	// maxVariants is the number of similar errors that each get their own group.
	maxVariants = 3
)

// variableText matches the parts of an error that tend to vary between records: quoted strings and words containing
// digits.
var variableText = regexp.MustCompile(`"[^"]*"|'[^']*'|[\w.-]*\d[\w.-]*`)

var errEnoughDeadLetters = errors.New("enough dead letters")

type lettersData struct {
	appHead
	Topics []letterTopic `json:"topics"`
	// Done is the number of dead letters that the visitor has just redriven.
	Done uint64 `json:"-"`
}

// letterTopic summarizes the dead letters in a topic that haven't been redriven yet.
type letterTopic struct {
	Topic   string `json:"topic"`
	Waiting int    `json:"waiting"`
	// Incomplete is the number of dead letters that can't be reprocessed.
	Incomplete int `json:"incomplete"`
	// Warnings lists the places where reprocessing could overwrite newer values, or be lost in a rollback.
	Warnings []string `json:"warnings,omitempty"`
	// Expiries warns about operators for which the dead letters have come too late.
	Expiries []string `json:"expiries,omitempty"`
	// More is set if counting stopped at countedDeadLetters.
	More bool `json:"more"`
	// Groups is sorted by size, largest first. Ungrouped counts the dead letters whose cause didn't fit within maxCauses.
	Groups    []letterGroup `json:"groups"`
	Ungrouped int           `json:"ungrouped"`

	// causes collects the groups whose errors are similar. "status 404" and "status 500" each deserve a group, but an
	// error that contains a record ID would create one group per dead letter. So once a cause has more than maxVariants
	// groups, they are merged.
	causes  map[causeKey][]letterGroup
	schemas plan.SchemaDecoder
}

// letterGroup summarizes the dead letters that failed in the same operator with the same error.
type letterGroup struct {
	Operator string `json:"operator"`
	Error    string `json:"error"`
	// Similar is set if the errors differ in numbers or quoted strings. Error then holds the example's error.
	Similar bool `json:"similar"`
	Count   int  `json:"count"`
	// First and Last are the times of the earliest and latest failure.
	First int64 `json:"first_ms"`
	Last  int64 `json:"last_ms"`
	// Redrives is the highest redrive count in the group. Incomplete counts the dead letters that can't be reprocessed.
	Redrives   int       `json:"redrives"`
	Incomplete int       `json:"incomplete"`
	Example    recordRow `json:"example"`
}

// causeKey identifies a cause by its operator and its error message, with the variable text masked.
type causeKey struct{ operator, pattern string }

func lettersPage(ctx context.Context, r *request, a *app) (any, error) {
	d := lettersData{appHead: a.appHead, Topics: []letterTopic{}}
	d.Done, _ = strconv.ParseUint(r.FormValue("done"), 10, 63) // the parameter is optional
	manifest := cmp.Or(a.plan, &manifest.Manifest{})
	for _, topic := range a.graph.DeadLetters {
		t := letterTopic{Topic: topic, Groups: []letterGroup{}, schemas: r.console.cfg.Schemas.Decode, causes: map[causeKey][]letterGroup{}}
		report, err := r.redrive(ctx, redrive.Options{App: a.App, Topic: topic, DryRun: true, Each: func(partition int32, letter *plan.Record, incomplete bool) error {
			return t.add(partition, letter, incomplete, manifest)
		}})
		if err != nil && !errors.Is(err, errEnoughDeadLetters) {
			return nil, err
		}
		t.sortGroups()
		t.Warnings = report.Risks()
		t.Expiries = report.ExpiryWarnings()
		d.Topics = append(d.Topics, t)
	}
	return d, nil
}

func (t *letterTopic) add(partition int32, letter *plan.Record, incomplete bool, manifest *manifest.Manifest) error {
	t.More = t.Waiting == countedDeadLetters
	if t.More {
		return errEnoughDeadLetters
	}
	t.Waiting++
	_, about := plan.SplitDeadLetter(letter.Headers)
	one := letterGroup{
		Operator: fmt.Sprintf("%.300s", about[plan.HeaderOperator]), Error: fmt.Sprintf("%.500s", about[plan.HeaderError]),
		Count: 1, First: letter.Timestamp, Last: letter.Timestamp,
	}
	one.Redrives, _ = strconv.Atoi(string(about[plan.HeaderRedrives])) // incomplete dead letters lack this header
	if incomplete {
		one.Incomplete = 1
		t.Incomplete++
	}
	key := causeKey{one.Operator, variableText.ReplaceAllLiteralString(one.Error, "*")}
	groups, known := t.causes[key]
	if at := slices.IndexFunc(groups, func(g letterGroup) bool { return g.Similar || g.Error == one.Error }); at >= 0 {
		groups[at].add(one)
		return nil
	}
	if !known && len(t.causes) == maxCauses {
		t.Ungrouped++
		return nil
	}
	format := declared.FormatsIn(manifest, string(about[plan.HeaderTopic]))
	if about[plan.HeaderInput] != nil {
		format = decode.Formats{Key: string(about[plan.HeaderKeyFormat]), Value: string(about[plan.HeaderValueFormat])}
	}
	one.Example = newRecordRow(t.schemas, client.Partition{Topic: t.Topic, Partition: partition}, letter, format, cellBytes)
	groups = append(groups, one)
	if len(groups) > maxVariants {
		for _, variant := range groups[1:] {
			groups[0].add(variant)
		}
		groups = groups[:1]
		groups[0].Similar = true
	}
	t.causes[key] = groups
	return nil
}

func (g *letterGroup) add(other letterGroup) {
	g.Count += other.Count
	g.Incomplete += other.Incomplete
	g.Redrives = max(g.Redrives, other.Redrives)
	g.First = min(g.First, other.First)
	g.Last = max(g.Last, other.Last)
}

func (t *letterTopic) sortGroups() {
	for _, groups := range t.causes {
		t.Groups = append(t.Groups, groups...)
	}
	slices.SortFunc(t.Groups, func(a, b letterGroup) int {
		return cmp.Or(b.Count-a.Count, cmp.Compare(a.Operator, b.Operator), cmp.Compare(a.Error, b.Error))
	})
}

// reprocess sends all waiting dead letters of a topic back to their app.
func reprocess(ctx context.Context, r *request) (result any, next string, err error) {
	a, err := r.appWithRecords(ctx)
	if err != nil {
		return nil, "", err
	}
	topic := r.PostFormValue("topic")
	if !slices.Contains(a.graph.DeadLetters, topic) {
		return nil, "", invalid("%q is not a dead-letter topic of app %q", topic, a.App)
	}
	report, err := r.redrive(ctx, redrive.Options{App: a.App, Topic: topic, Codec: record.CodecSnappy, Replication: -1})
	if err != nil && ctx.Err() != nil {
		err = errors.New("not all dead letters were sent back in time: try again to continue, or use `leat app redrive`")
	}
	return report, fmt.Sprint(link("apps", a.App, "dead-letters"), "?done=", report.Redriven), err
}

// redrive runs a redrive with the visitor's permissions, and within the app's scope.
func (s *session) redrive(ctx context.Context, o redrive.Options) (redrive.Report, error) {
	ctx, err := s.withScope(ctx, o.App)
	if err != nil {
		return redrive.Report{}, err
	}
	if err := s.readers.Acquire(ctx, 1); err != nil {
		return redrive.Report{}, err
	}
	defer s.readers.Release(1)
	return redrive.Run(ctx, s.client, o)
}
