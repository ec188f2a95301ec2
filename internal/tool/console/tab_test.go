package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// tab is a page in the browser. Its methods wait for the elements that they need.
type tab struct {
	t             *testing.T
	browser       *chromium
	session, base string
}

// needBrowser skips a test if there is no browser.
func needBrowser(t *testing.T) *chromium {
	t.Helper()
	if testing.Short() {
		t.Skip("tests in a browser are slow")
	}
	browser, err := sharedChromium()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("Chromium is not installed")
	}
	must(t, err)
	return browser
}

// open opens a page of the console. The test fails if anything appears in the console of the browser.
func (f *fixture) open(path string) *tab {
	f.t.Helper()
	b := &tab{t: f.t, browser: needBrowser(f.t), base: f.url}
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", params{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", params{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	f.t.Cleanup(func() {
		for _, text := range b.takeErrors() {
			f.t.Errorf("the console of the browser shows %s", text)
		}
		b.browser.call("", "Target.closeTarget", params{"targetId": target.TargetID}, nil)
	})
	b.call("Runtime.enable", params{}, nil)
	b.call("Log.enable", params{}, nil)
	b.call("Emulation.setFocusEmulationEnabled", params{"enabled": true}, nil) // all tabs count as visible
	b.resize(1024, 700)
	b.visit(path)
	return b
}

func (b *tab) takeErrors() []string {
	b.browser.mu.Lock()
	defer b.browser.mu.Unlock()
	defer delete(b.browser.errors, b.session)
	return b.browser.errors[b.session]
}

func (b *tab) call(method string, p params, result any) {
	b.t.Helper()
	must(b.t, b.browser.call(b.session, method, p, result))
}

func (b *tab) resize(width, height int) {
	b.call("Emulation.setDeviceMetricsOverride", params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

func (b *tab) evaluate(expression string) (any, error) {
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

// eval returns the value of a JavaScript expression.
func (b *tab) eval(expression string) any {
	b.t.Helper()
	value, err := b.evaluate(expression)
	must(b.t, err)
	return value
}

// await waits until the page is loaded and a JavaScript expression is true. Errors are normal while a page loads.
func (b *tab) await(format string, args ...any) {
	b.t.Helper()
	expression := fmt.Sprintf(format, args...)
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		value, err := b.evaluate(`document.readyState === "complete" && !!(` + expression + ")")
		if value == true {
			return
		}
		if time.Since(start) > await.Timeout {
			b.t.Fatalf("%s did not become true (%v) on %.3000s", expression, err, b.eval(`location + "\n" + document.body.innerText`))
		}
	}
}

// leave calls action and waits for the next page.
func (b *tab) leave(action func()) {
	b.t.Helper()
	b.eval("window.previous = true")
	action()
	b.await("!window.previous")
}

func (b *tab) visit(path string) {
	b.t.Helper()
	b.leave(func() { b.call("Page.navigate", params{"url": b.base + path}, nil) })
}

// see waits until an element shows a text.
func (b *tab) see(selector, text string) {
	b.t.Helper()
	b.await(`[...document.querySelectorAll(%q)].some(e => e.innerText.includes(%q))`, selector, text)
}

// click clicks the first element that contains a text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	element := fmt.Sprintf(`[...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q) && !e.disabled)`, selector, text)
	b.await("%s", element)
	b.eval(element + `.dispatchEvent(new MouseEvent("click", {bubbles: true, cancelable: true}))`)
}

// follow is click for a link or a button that leads to another page.
func (b *tab) follow(selector, text string) {
	b.t.Helper()
	b.leave(func() { b.click(selector, text) })
}

// fill sets a field of a form.
func (b *tab) fill(name, value string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`document.querySelector("main [name=%s]").value = %q`, name, value))
}

// press presses a key such as "Enter" or "Control+k".
func (b *tab) press(key string) {
	b.t.Helper()
	key, control := strings.CutPrefix(key, "Control+")
	event := params{"type": "keyDown", "key": key}
	if control {
		event["modifiers"] = 2
	}
	if key == "Enter" {
		event["text"] = "\r"
		event["windowsVirtualKeyCode"] = 13
	}
	b.call("Input.dispatchKeyEvent", event, nil)
}
