// Package browser drives headless Chromium in tests.
package browser

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Step is an action in the current tab.
type Step = chromedp.Action[chromedp.Void]

// patience is the timeout for a group of steps. It's generous because other tests share the same CPUs.
const patience = 6 * time.Minute

// Browser is a Chromium instance with one active tab. It isn't safe for concurrent use.
type Browser struct {
	tab      context.Context // chromedp's handle for the active tab
	end      func()          // closes all tabs and stops Chromium
	failures failures
}

// failures records the latest failed requests from all tabs, because a page often doesn't say why a request failed.
type failures struct {
	sync.Mutex
	texts []string
}

// listen records a browser event if it reports a failed request.
func (f *failures) listen(event any) {
	e, ok := event.(*network.EventLoadingFailed)
	if !ok || e.Canceled {
		return
	}

	f.Lock()
	defer f.Unlock()

	const kept = 10
	f.texts = append(f.texts, fmt.Sprintf("%s at %s", e.ErrorText, time.Now().Format("15:04:05.000")))
	if len(f.texts) > kept {
		f.texts = f.texts[1:]
	}
}

// explain adds the failed requests to an error.
func (f *failures) explain(err error) error {
	f.Lock()
	defer f.Unlock()
	if err == nil || len(f.texts) == 0 {
		return err
	}
	return fmt.Errorf("%w; failed requests: %s", err, strings.Join(f.texts, ", "))
}

// Options configures the tab. The zero value gives a window of 1280 × 860 pixels.
type Options struct {
	Width, Height int
	// TrustAnyCertificate makes the browser accept a test's own TLS certificate.
	TrustAnyCertificate bool
}

// New starts Chromium with an empty tab. Call Close to stop it.
func New(o Options) (*Browser, error) {
	program, err := FindProgram()
	if err != nil {
		return nil, err
	}

	isolated, err := ownNetwork()
	if err != nil {
		return nil, err
	}

	if o.Width == 0 {
		o.Width = 1280
		o.Height = 860
	}

	flags := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program),
		chromedp.DisableGPU,
		chromedp.WindowSize(o.Width, o.Height),
		// Chromium runs in its own network namespace, so all requests, even to localhost, must go through the proxy.
		chromedp.ModifyCmdFunc(isolated.enter),
		chromedp.ProxyServer("socks5://"+isolated.proxy.Addr().String()),
		chromedp.Flag("proxy-bypass-list", "<-loopback>"),
		chromedp.Flag("hide-scrollbars", false), // tests and screenshots should show what people see
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-sync", true),
		chromedp.Flag("ignore-certificate-errors", o.TrustAnyCertificate),
	)

	if os.Geteuid() == 0 { // Chromium's sandbox doesn't work for root
		flags = append(flags, chromedp.NoSandbox)
	}

	ctx, stopChromium := chromedp.NewExecAllocator(context.Background(), flags...)
	b := &Browser{}
	tab, closeTab := chromedp.NewContext(ctx, chromedp.WithListener(b.failures.listen))
	b.tab = tab
	b.end = func() {
		closeTab()
		stopChromium()
	}

	// Chromium exits when the context of the first call is done, so this call has no timeout.
	if err := chromedp.Do(tab, chromedp.EmulateViewport(int64(o.Width), int64(o.Height))); err != nil {
		b.Close()
		return nil, fmt.Errorf("start %s: %w", program, err)
	}
	return b, nil
}

// FindProgram returns the path of Chromium, or an error that says how to install it.
func FindProgram() (string, error) {
	for _, name := range []string{"chromium-headless-shell", "chromium", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("no Chromium is in PATH: apt-get install chromium-headless-shell")
}

// Close stops Chromium.
func (b *Browser) Close() { b.end() }

// NewTab opens an empty tab and uses it for all later steps. Unlike navigating away, this never triggers the old
// page's "Leave site?" prompt.
func (b *Browser) NewTab() error {
	tab, closeTab := chromedp.NewContext(b.tab, chromedp.WithListener(b.failures.listen))
	closeEarlier := b.end
	b.tab = tab
	b.end = func() {
		closeTab()
		closeEarlier()
	}
	return chromedp.Do(tab)
}

// Do runs steps one after another.
func (b *Browser) Do(steps ...Step) error {
	ctx, cancel := context.WithTimeout(b.tab, patience)
	defer cancel()
	return b.failures.explain(chromedp.Do(ctx, steps...))
}

// Text returns the value of a JavaScript expression.
func (b *Browser) Text(expression string) (string, error) {
	ctx, cancel := context.WithTimeout(b.tab, patience)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[string](expression))
}

// Screenshot saves the tab as a PNG file.
func (b *Browser) Screenshot(file string) error {
	ctx, cancel := context.WithTimeout(b.tab, patience)
	defer cancel()
	picture, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		return fmt.Errorf("screenshot: %w", err)
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, picture, 0o644) // #nosec G306 -- no secret
}

// The steps below poll the page. chromedp's own wait functions follow browser events instead, and
// never return if chromedp misses one.

// Open loads a URL and waits until the new document has replaced the old one, so that later steps don't see the old
// page. The URL must differ from the current one in more than its fragment.
func Open(u *url.URL) Step {
	navigate := Script(fmt.Sprintf(`document.isOld = true; location.assign(%q)`, u))
	return chromedp.Steps(navigate, WaitFor(`document.isOld === undefined`))
}

// See waits for a visible element.
func See(selector string) Step {
	const visible = `document.querySelector(%q)?.checkVisibility({visibilityProperty: true}) === true`
	return WaitFor(fmt.Sprintf(visible, selector))
}

// SeeText waits until the page shows text.
func SeeText(text string) Step {
	return WaitFor(fmt.Sprintf(`document.body?.innerText.includes(%q) === true`, text))
}

// Click waits for an element and clicks it.
func Click(selector string) Step {
	return onElement(selector, `element.click(); return true`)
}

// onElement waits for a visible, enabled element, and runs statements until they return true. The lookup and the
// statements run as one script, so that the page can't replace the element in between.
func onElement(selector, statements string) Step {
	return WaitFor(fmt.Sprintf(`(() => {
		const element = document.querySelector(%q);
		if (!element?.checkVisibility({visibilityProperty: true}) || element.disabled) return false;
		%s;
	})()`, selector, statements))
}

// Drag drags the mouse horizontally across a visible element, from one fraction of its width to another.
func Drag(selector string, from, to float64) Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		script := fmt.Sprintf(`document.querySelector(%q).getBoundingClientRect().toJSON()`, selector)
		measure := chromedp.Evaluate[struct{ X, Y, Width, Height float64 }](script)
		box, err := measure(ctx, tab)
		if err != nil {
			return err
		}

		mouse := func(event input.DispatchMouseEventType, at float64) Step {
			return chromedp.MouseEvent(event, box.X+at*box.Width, box.Y+box.Height/2, chromedp.ButtonLeft)
		}

		drag := chromedp.Steps(mouse("mousePressed", from), mouse("mouseMoved", to), mouse("mouseReleased", to))
		_, err = drag(ctx, tab)
		return err
	})
}

// ClickText waits for a visible link or button with exactly this text, and clicks the first one.
func ClickText(text string) Step {
	return WaitFor(fmt.Sprintf(`(() => {
		const found = [...document.querySelectorAll('a, button, summary')].find((e) => e.innerText.trim() === %q && e.checkVisibility() && !e.disabled);
		found?.click();
		return found !== undefined;
	})()`, text))
}

// Type types text into the focused element.
func Type(text string) Step { return chromedp.KeyEvent(text, asKeyboard) }

// asKeyboard makes key events match those of a real keyboard. Otherwise a page that handles key presses itself, such
// as a terminal, would get each character twice.
func asKeyboard(k *input.DispatchKeyEventParams) {
	if k.Type == kb.KeyDown {
		k.Type = kb.KeyRawDown
	}
}

// Fill focuses an input and types text into it.
func Fill(selector, text string) Step {
	return chromedp.Steps(onElement(selector, `element.focus(); return true`), Type(text))
}

// PreferTheme sets the system's color scheme to "light" or "dark".
func PreferTheme(theme string) Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}}
		_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
		return err
	})
}

// Script runs JavaScript.
func Script(text string) Step { return chromedp.Evaluate[chromedp.Void](text) }

// OnEachPage runs JavaScript at the start of every document that the tab loads from now on.
func OnEachPage(text string) Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		params := page.AddScriptToEvaluateOnNewDocumentParams{Source: text}
		_, err := cdp.Call(ctx, tab, page.AddScriptToEvaluateOnNewDocument, params)
		return err
	})
}

// WaitFor waits until a JavaScript expression is true, even across page loads. Once the expression has been true it
// doesn't run again, so it may have side effects such as a click.
func WaitFor(expression string) Step {
	return func(ctx context.Context, target *chromedp.Target) (chromedp.Void, error) {
		// A busy page may still run a script after our attempt has timed out. To keep the next attempt from repeating
		// the side effects, the page records success by storing this wait's random ID in window.lastWait.
		const script = "window.lastWait === %[1]q || ((%[2]s\n) === true && !!(window.lastWait = %[1]q))"
		once := fmt.Sprintf(script, rand.Text(), expression)

		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()

		for {
			attemptCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
			holds, err := chromedp.Evaluate[bool](once)(attemptCtx, target)
			cancel()
			if holds {
				return chromedp.Void{}, nil
			}

			select {
			case <-ctx.Done():
				return chromedp.Void{}, fmt.Errorf("%s: %w (%v)", expression, ctx.Err(), err)
			case <-tick.C:
			}
		}
	}
}
