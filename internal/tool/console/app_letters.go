package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/redrive"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/tool/console/decode"
)

// A page shows shownLetters dead letters of each topic, and stops counting them at countedLetters.
const shownLetters, countedLetters = 50, 10_000

var errEnoughLetters = errors.New("enough dead letters")

type lettersData struct {
	appHead
	Topics []letterTopic `json:"topics"`
	// Done is the number of dead letters that the visitor has just sent back.
	Done uint64 `json:"-"`
}

// letterTopic has the dead letters of a topic that were not redriven yet.
type letterTopic struct {
	Topic   string `json:"topic"`
	Waiting int    `json:"waiting"`
	// Stateful is how many of them cannot be processed again.
	Stateful int `json:"stateful"`
	// More reports that there are more than were counted.
	More    bool        `json:"more"`
	Letters []letterRow `json:"letters"`
}

type letterRow struct {
	recordRow
	Operator string `json:"operator"`
	Error    string `json:"error"`
	Redrives int    `json:"redrives"`
	Stateful bool   `json:"stateful"`
}

func lettersPage(ctx context.Context, r *request) (any, error) {
	a, err := r.appWithRecords(ctx)
	if err != nil {
		return nil, err
	}
	d := lettersData{appHead: a.appHead, Topics: []letterTopic{}}
	d.Done, _ = strconv.ParseUint(r.FormValue("done"), 10, 63) // usually there is none
	var formats map[string]decode.Formats
	if a.plan != nil {
		formats = decode.FormatsOf(a.plan)
	}
	for _, topic := range a.graph.DeadLetters {
		t := letterTopic{Topic: topic, Letters: []letterRow{}}
		_, err := r.redrive(ctx, redrive.Options{App: a.App, Topic: topic, DryRun: true, Each: func(partition int32, letter *plan.Record, stateful bool) error {
			return t.add(partition, letter, stateful, formats)
		}})
		if err != nil && !errors.Is(err, errEnoughLetters) {
			return nil, err
		}
		d.Topics = append(d.Topics, t)
	}
	return d, nil
}

func (t *letterTopic) add(partition int32, letter *plan.Record, stateful bool, formats map[string]decode.Formats) error {
	if t.More = t.Waiting == countedLetters; t.More {
		return errEnoughLetters
	}
	if t.Waiting++; stateful {
		t.Stateful++
	}
	if len(t.Letters) < shownLetters {
		_, about := plan.SplitLetter(letter.Headers)
		redrives, _ := strconv.Atoi(string(about[plan.HeaderRedrives])) // stateful letters have none
		t.Letters = append(t.Letters, letterRow{
			newRecordRow(client.Partition{Topic: t.Topic, Partition: partition}, letter, formats[string(about[plan.HeaderTopic])], cellBytes),
			fmt.Sprintf("%.300s", about[plan.HeaderOperator]), fmt.Sprintf("%.500s", about[plan.HeaderError]), redrives, stateful,
		})
	}
	return nil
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
	report, err := r.redrive(ctx, redrive.Options{App: a.App, Topic: topic, Codec: record.CodecSnappy, Replication: -1, Now: time.Now})
	if err != nil && ctx.Err() != nil {
		err = errors.New("not all dead letters were sent back in time: try again to continue, or use `leat app redrive`")
	}
	return report, fmt.Sprint(link("apps", a.App, "dead-letters"), "?done=", report.Redriven), err
}

// redrive acts with the permissions of the visitor.
func (s *session) redrive(ctx context.Context, o redrive.Options) (redrive.Report, error) {
	o.CheckWrite = func(topic string) error {
		if s.console.excludes(topic) {
			return statusError{http.StatusForbidden, "reprocessing would write to a topic that is excluded from the console: use `leat app redrive`"}
		}
		return nil
	}
	select {
	case s.readers <- struct{}{}:
		defer func() { <-s.readers }()
		return redrive.Run(ctx, s.client, o)
	case <-ctx.Done():
		return redrive.Report{}, ctx.Err()
	}
}
