package browser

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// Tab is a page in the browser.
type Tab struct {
	t       *testing.T
	browser *chromium
	session string
}

// Need skips a test if there is no browser.
func Need(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("tests in a browser are slow")
	}
	_, err := sharedChromium()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("Chromium is not installed")
	}
	must(t, err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Open opens an empty tab. The test fails if anything appears in the console of the browser.
func Open(t *testing.T) *Tab {
	t.Helper()
	Need(t)
	browser, err := sharedChromium()
	must(t, err)
	b := &Tab{t: t, browser: browser}
	var target struct{ TargetID, SessionID string }
	b.Call("Target.createTarget", params{"url": "about:blank"}, &target)
	b.Call("Target.attachToTarget", params{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	t.Cleanup(func() {
		for _, text := range b.TakeErrors() {
			t.Errorf("the console of the browser shows %s", text)
		}
		_ = b.browser.call("", "Target.closeTarget", params{"targetId": target.TargetID}, nil) // the tab ends with the browser anyway
	})
	b.Call("Runtime.enable", params{}, nil)
	b.Call("Log.enable", params{}, nil)
	b.Call("Emulation.setFocusEmulationEnabled", params{"enabled": true}, nil) // keep background tabs from being treated as hidden
	b.Resize(1024, 700)
	return b
}

// TakeErrors returns and clears what the browser's console shows.
func (b *Tab) TakeErrors() []string {
	b.browser.mu.Lock()
	defer b.browser.mu.Unlock()
	defer delete(b.browser.errors, b.session)
	return b.browser.errors[b.session]
}

// Call sends a command of the DevTools protocol.
func (b *Tab) Call(method string, p params, result any) {
	b.t.Helper()
	must(b.t, b.browser.call(b.session, method, p, result))
}

// Resize sets the size of the window in pixels.
func (b *Tab) Resize(width, height int) {
	b.Call("Emulation.setDeviceMetricsOverride", params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

func (b *Tab) evaluate(expression string) (any, error) {
	var answer struct {
		Result           struct{ Value any }
		ExceptionDetails json.RawMessage
	}
	err := b.browser.call(b.session, "Runtime.evaluate", params{"expression": expression, "returnByValue": true, "awaitPromise": true}, &answer)
	if answer.ExceptionDetails != nil {
		err = fmt.Errorf("%s", answer.ExceptionDetails)
	}
	return answer.Result.Value, err
}

// Eval returns the value of a JavaScript expression.
func (b *Tab) Eval(expression string) any {
	b.t.Helper()
	value, err := b.evaluate(expression)
	must(b.t, err)
	return value
}

// Await waits until the page is loaded and a JavaScript expression is true. It ignores evaluation errors, which are
// normal while a page loads.
func (b *Tab) Await(format string, args ...any) {
	b.t.Helper()
	expression := fmt.Sprintf(format, args...)
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		value, err := b.evaluate(`document.readyState === "complete" && !!(` + expression + ")")
		if value == true {
			return
		}
		if time.Since(start) > await.Timeout {
			b.t.Fatalf("%s did not become true (%v) on %.3000s", expression, err, b.Eval(`location + "\n" + document.body.innerText`))
		}
	}
}
