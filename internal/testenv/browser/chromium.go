// Package browser lets tests open pages in a headless Chromium.
package browser

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// chromium is a browser controlled over the DevTools protocol, using NUL-terminated JSON messages on file descriptors
// 3 and 4. It exits when they are closed. All tests share one browser, because starting it is expensive.
type chromium struct {
	commands *os.File

	mu      sync.Mutex
	lastID  int
	waiting map[int]chan message
	errors  map[string][]string // console errors, by tab
}

type message struct {
	ID                    int
	SessionID, Method     string
	Params, Result, Error json.RawMessage
}

var (
	sharedChromium = sync.OnceValues(startChromium)
	stopChromium   = func() {}
)

// Stop ends the browser if a test has started it. Call it at the end of TestMain.
func Stop() { stopChromium() }

func startChromium() (*chromium, error) {
	var program string
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		found, _ := exec.LookPath(name)
		program = cmp.Or(program, found)
	}
	if program == "" || runtime.GOOS == "windows" {
		return nil, exec.ErrNotFound
	}
	profile, err := os.MkdirTemp("", "leat-chromium-")
	in, commands, inErr := os.Pipe()
	answers, out, outErr := os.Pipe()
	if err := errors.Join(err, inErr, outErr); err != nil {
		return nil, err
	}
	defer in.Close()
	defer out.Close()
	cmd := exec.Command(program, "--headless", "--remote-debugging-pipe", "--user-data-dir="+profile, "--no-startup-window",
		"--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--disable-extensions", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars", "--font-render-hinting=none", "--disable-lcd-text",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		// These save a third of the processor time.
		"--disable-back-forward-cache", "--process-per-site", "--disable-software-rasterizer", "--force-prefers-reduced-motion",
		"--disable-features=RenderDocument,SpareRendererForSitePerProcess,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,PreloadTopChromeWebUI,Translate,OptimizationHints,MediaRouter")
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox") // the sandbox doesn't work as root
	}
	cmd.ExtraFiles = []*os.File{in, out}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c := &chromium{commands: commands, waiting: map[int]chan message{}, errors: map[string][]string{}}
	go c.read(bufio.NewReader(answers))
	stopChromium = func() {
		commands.Close()
		defer time.AfterFunc(5*time.Second, func() { cmd.Process.Kill() }).Stop()
		cmd.Wait()
		os.RemoveAll(profile)
	}
	return c, nil
}

func (c *chromium) read(answers *bufio.Reader) {
	for {
		var m message
		text, err := answers.ReadBytes(0)
		if err != nil || json.Unmarshal(text[:len(text)-1], &m) != nil {
			return
		}
		c.mu.Lock()
		switch m.Method {
		case "":
			c.waiting[m.ID] <- m
			delete(c.waiting, m.ID)
		case "Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded":
			if !bytes.Contains(m.Params, []byte(`"level":"verbose"`)) {
				c.errors[m.SessionID] = append(c.errors[m.SessionID], string(m.Params))
			}
		}
		c.mu.Unlock()
	}
}

type params = map[string]any

// call sends a command to a tab, or to the browser if session is "".
func (c *chromium) call(session, method string, p params, result any) error {
	answer := make(chan message, 1)
	c.mu.Lock()
	c.lastID++
	c.waiting[c.lastID] = answer
	text, err := json.Marshal(params{"id": c.lastID, "sessionId": session, "method": method, "params": p})
	c.mu.Unlock()
	if err == nil {
		_, err = c.commands.Write(append(text, 0))
	}
	if err != nil {
		return err
	}
	select {
	case m := <-answer:
		if m.Error != nil {
			return fmt.Errorf("%s: %s", method, m.Error)
		}
		return json.Unmarshal(m.Result, &result)
	case <-time.After(2 * await.Timeout):
		return fmt.Errorf("%s: the browser does not answer", method)
	}
}
