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

// patience is the time for a group of steps. The time is long, because other tests run on the same
// processors.
const patience = 6 * time.Minute

// Browser is a Chromium with one tab. Methods must not be called at the same time.
type Browser struct {
	tab      context.Context
	end      func()
	failures failures
}

// failures has the latest failed requests of all tabs, because a page often doesn't say why a request has failed.
type failures struct {
	sync.Mutex
	texts []string
}

func (f *failures) listen(event any) {
	if e, ok := event.(*network.EventLoadingFailed); ok && !e.Canceled {
		f.Lock()
		defer f.Unlock()
		f.texts = append(f.texts[max(0, len(f.texts)-9):], fmt.Sprintf("%s at %s", e.ErrorText, time.Now().Format("15:04:05.000")))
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

// Options change the tab. The zero value has a window of 1280 × 860 pixels.
type Options struct {
	Width, Height int
}

// New starts Chromium with an empty tab. Close ends Chromium.
func New(o Options) (*Browser, error) {
	program, err := FindProgram()
	if err != nil {
		return nil, err
	}

	own, err := ownNetwork()
	if err != nil {
		return nil, err
	}

	if o.Width == 0 {
		o.Width = 1280
		o.Height = 860
	}

	flags := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.DisableGPU, chromedp.WindowSize(o.Width, o.Height),
		chromedp.ModifyCmdFunc(own.enter), chromedp.ProxyServer("socks5://"+own.proxy.Addr().String()), chromedp.Flag("proxy-bypass-list", "<-loopback>"),
		chromedp.Flag("hide-scrollbars", false), // tests and pictures show what people see
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-sync", true))

	if os.Geteuid() == 0 { // Chromium's sandbox doesn't work for root
		flags = append(flags, chromedp.NoSandbox)
	}

	ctx, end := chromedp.NewExecAllocator(context.Background(), flags...)
	b := &Browser{}
	tab, closeTab := chromedp.NewContext(ctx, chromedp.WithListener(b.failures.listen))
	b.tab, b.end = tab, func() { closeTab(); end() }

	// Chromium ends with the context of the first call, so this context has no timeout.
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

// Close ends Chromium.
func (b *Browser) Close() { b.end() }

// NewTab opens an empty tab, which replaces the old tab for all later steps. Pages of the old tab can
// then no longer ask for a confirmation before they are left.
func (b *Browser) NewTab() error {
	tab, closeTab := chromedp.NewContext(b.tab, chromedp.WithListener(b.failures.listen))
	end := b.end
	b.tab, b.end = tab, func() { closeTab(); end() }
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

// Screenshot writes a picture of the tab to a PNG file.
func (b *Browser) Screenshot(file string) error {
	ctx, cancel := context.WithTimeout(b.tab, patience)
	defer cancel()
	picture, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		return fmt.Errorf("screenshot: %w", err)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, picture, 0o644)) // #nosec G306 -- no secret
}

// The steps below poll the page. The waiting functions of chromedp follow browser events instead,
// and never return if chromedp misses an event.

// Open loads a URL, and waits until the new document has replaced the old document: later steps would otherwise see
// the old document. The URL must differ from the current URL in more than its fragment.
func Open(u *url.URL) Step {
	return chromedp.Steps(Script(fmt.Sprintf(`document.isOld = true; location.assign(%q)`, u)), WaitFor(`document.isOld === undefined`))
}

// See waits for a visible element.
func See(selector string) Step {
	return WaitFor(fmt.Sprintf(`document.querySelector(%q)?.checkVisibility({visibilityProperty: true}) === true`, selector))
}

// SeeText waits until the page shows a text.
func SeeText(text string) Step {
	return WaitFor(fmt.Sprintf(`document.body?.innerText.includes(%q) === true`, text))
}

// Click waits for an element and clicks on the element.
func Click(selector string) Step {
	return onElement(selector, `element.click(); return true`)
}

// onElement waits for a visible element that isn't disabled, and runs statements until they return true. Search and
// statements are one script, so that the page can't replace the element in between.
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
		box, err := chromedp.Evaluate[struct{ X, Y, Width, Height float64 }](
			fmt.Sprintf(`document.querySelector(%q).getBoundingClientRect().toJSON()`, selector))(ctx, tab)
		if err != nil {
			return err
		}

		mouse := func(event input.DispatchMouseEventType, at float64) Step {
			return chromedp.MouseEvent(event, box.X+at*box.Width, box.Y+box.Height/2, chromedp.ButtonLeft)
		}

		_, err = chromedp.Steps(mouse("mousePressed", from), mouse("mouseMoved", to), mouse("mouseReleased", to))(ctx, tab)
		return err
	})
}

// ClickText waits for a visible link or button with exactly this text, and clicks on the first.
func ClickText(text string) Step {
	return WaitFor(fmt.Sprintf(`(() => {
		const found = [...document.querySelectorAll('a, button, summary')].find((e) => e.innerText.trim() === %q && e.checkVisibility() && !e.disabled);
		found?.click();
		return found !== undefined;
	})()`, text))
}

// Type sends the keys of a text to the element with the focus.
func Type(text string) Step { return chromedp.KeyEvent(text, asKeyboard) }

// asKeyboard sends the events of a real keyboard: a page that handles a pressed key itself, such as a terminal,
// doesn't get the character a second time.
func asKeyboard(k *input.DispatchKeyEventParams) {
	if k.Type == kb.KeyDown {
		k.Type = kb.KeyRawDown
	}
}

// Fill clicks on an input and types a text.
func Fill(selector, text string) Step {
	return chromedp.Steps(onElement(selector, `element.focus(); return true`), Type(text))
}

// PreferTheme sets the theme of the system: "light" or "dark".
func PreferTheme(theme string) Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}}
		_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
		return err
	})
}

// Script runs JavaScript.
func Script(text string) Step { return chromedp.Evaluate[chromedp.Void](text) }

// OnEachPage runs JavaScript at the beginning of each later document of the tab.
func OnEachPage(text string) Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		_, err := cdp.Call(ctx, tab, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: text})
		return err
	})
}

// WaitFor waits until a JavaScript expression is true, also across page loads. An expression that was true doesn't run
// again, so the expression may click on something.
func WaitFor(expression string) Step {
	return func(ctx context.Context, target *chromedp.Target) (chromedp.Void, error) {
		// A busy page runs a script also after the timeout of the request, so the page remembers the success.
		once := fmt.Sprintf("window.lastWait === %[1]q || ((%[2]s\n) === true && !!(window.lastWait = %[1]q))", rand.Text(), expression)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()

		for {
			asking, cancel := context.WithTimeout(ctx, 5*time.Second)
			holds, err := chromedp.Evaluate[bool](once)(asking, target)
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
