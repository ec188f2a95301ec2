package main

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/streamtest"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// A tick ends the sessions whose gap and grace have passed. A crash changes nothing.
func TestSessions(t *testing.T) {
	top, _ := follow()
	d := streamtest.New(t, top)
	in := d.Input(activities)
	out := d.Output(ended)
	send := func(second int, visitor, kind, page string) {
		in.Send(visitor, Activity{kind, page}, noon.Add(time.Duration(second)*time.Second))
	}
	send(0, "wren-1", "view", "/")
	send(10, "teal-2", "view", "/")
	send(20, "wren-1", "click", "/")
	d.Crash()
	send(40, "wren-1", "view", "/leat")
	send(70, "", "tick", "")
	if got := out.Read(); len(got) != 1 || got[0].Key.Key != "teal-2" || !reflect.DeepEqual(got[0].Value, Session{0, []string{"/"}}) {
		t.Errorf("after 70 s: %v", got)
	}
	send(80, "", "tick", "")
	if got := out.Read(); len(got) != 1 || got[0].Key.Key != "wren-1" || !reflect.DeepEqual(got[0].Value, Session{1, []string{"/", "/leat"}}) {
		t.Errorf("after 80 s: %v", got)
	}
}

// The site shows what its visitors do, and rejects other activities.
func TestProgram(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
	defer stop()
	var shown state
	visit := func(ctx context.Context, r *program.Running) error {
		defer stop()
		post := func(activity string) int {
			resp, err := http.Post(r.URL+"/activity", "text/plain", strings.NewReader(activity))
			if err != nil {
				t.Error(err)
				return 0
			}
			defer resp.Body.Close()
			return resp.StatusCode
		}
		for post(`{"visitor":"wren-1","kind":"view","page":"/leat"}`) == http.StatusServiceUnavailable {
			// Retry until the program is ready.
		}
		for _, activity := range []string{
			`{"visitor":"wren-1","kind":"view","page":"/nowhere"}`,
			`{"visitor":"wren-1","kind":"tick","page":"/"}`,
			`{"visitor":"\u001b[2J","kind":"view","page":"/"}`,
		} {
			if status := post(activity); status != http.StatusBadRequest {
				t.Errorf("%s: status %d", activity, status)
			}
		}
		for len(shown.Views) == 0 || len(shown.Sessions) == 0 {
			resp, err := http.Get(r.URL + "/state")
			if err != nil {
				return err
			}
			if resp.StatusCode == http.StatusOK {
				err = json.NewDecoder(resp.Body).Decode(&shown)
			}
			resp.Body.Close()
			if err != nil {
				return err
			}
		}
		return nil
	}
	top, tables := follow()
	p := program.New("pageviews", top, append(parts(tables), program.Go(visit))...)
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	if err := p.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if shown.Views["/leat"] != 1 || shown.Sessions[0].Visitor != "wren-1" || !shown.Sessions[0].Open {
		t.Errorf("the site shows %+v", shown)
	}
}
