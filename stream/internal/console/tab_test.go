package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/browser"
)

func TestMain(m *testing.M) {
	await.Together()
	m.Run()
	browser.Stop()
}

// tab is a page of the console. Its methods wait for the elements that they need.
type tab struct {
	*browser.Tab
	t    *testing.T
	base string
}

type params = map[string]any

var needBrowser = browser.Need

// open opens a page of the console. The test fails if anything appears in the console of the browser.
func (f *fixture) open(path string) *tab {
	f.t.Helper()
	b := &tab{Tab: browser.Open(f.t), t: f.t, base: f.url}
	b.visit(path)
	return b
}

// leave calls action and waits for the next page.
func (b *tab) leave(action func()) {
	b.t.Helper()
	b.Eval("window.previous = true")
	action()
	b.Await("!window.previous")
}

func (b *tab) visit(path string) {
	b.t.Helper()
	b.leave(func() { b.Call("Page.navigate", params{"url": b.base + path}, nil) })
}

// see waits until an element shows a text.
func (b *tab) see(selector, text string) {
	b.t.Helper()
	b.Await(`[...document.querySelectorAll(%q)].some(e => e.innerText.includes(%q))`, selector, text)
}

// click clicks the first element that contains a text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	element := fmt.Sprintf(`[...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q) && !e.disabled)`, selector, text)
	b.Await("%s", element)
	b.Eval(element + `.dispatchEvent(new MouseEvent("click", {bubbles: true, cancelable: true}))`)
}

// follow clicks a link or button, and waits for the next page.
func (b *tab) follow(selector, text string) {
	b.t.Helper()
	b.leave(func() { b.click(selector, text) })
}

// fill sets a field of a form.
func (b *tab) fill(name, value string) {
	b.t.Helper()
	b.Eval(fmt.Sprintf(`document.querySelector("main [name=%s]").value = %q`, name, value))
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
	b.Call("Input.dispatchKeyEvent", event, nil)
}
