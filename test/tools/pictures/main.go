// Command pictures takes screenshots of every demo screen: wide and narrow, light and dark.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"berth/test/support/browser"
	"berth/test/support/lab"
)

// folder gets the pictures. Its file .gitignore names the pictures that belong to the repository.
const folder = "docs/images"

var windows = []struct {
	suffix        string
	width, height int64
}{{"", 1440, 900}, {"-phone", 390, 844}}

// isDrawn waits until no answer has arrived for a moment, because the parts of a screen ask for their data one after another.
var isDrawn = browser.WaitFor(`performance.now() - Math.max(...performance.getEntriesByType('resource').map((request) => request.responseEnd)) > 700`)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "pictures:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	// The demo and the browser get a time zone in which it is afternoon. The signs of these zones are reversed.
	if err := os.Setenv("TZ", fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-14)); err != nil {
		return err
	}
	demo, err := lab.Start(exec.Command("bin/berthd", "run", "--demo"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, demo.Stop()) }()
	screens, err := demo.Screens(ctx)
	if err != nil {
		return err
	}
	b, err := browser.New(browser.Options{})
	if err != nil {
		return err
	}
	defer b.Close()
	if err := b.Do(browser.Open(demo.SignIn)); err != nil {
		return err
	}
	for _, screen := range screens {
		if err := errors.Join(takePictures(b, screen), ctx.Err()); err != nil {
			return errors.Join(fmt.Errorf("screen %s: %w", screen.Name, err), b.Screenshot("build/pictures-failed.png"))
		}
	}
	return nil
}

func takePictures(b *browser.Browser, screen lab.Screen) error {
	for _, window := range windows {
		for _, scheme := range []string{"light", "dark"} {
			if err := b.Do(chromedp.EmulateViewport(window.width, window.height), preferColorScheme(scheme), screen.Open, isDrawn); err != nil {
				return err
			}
			if err := b.Screenshot(fmt.Sprintf("%s/%s%s-%s.png", folder, screen.Name, window.suffix, scheme)); err != nil {
				return err
			}
		}
	}
	return nil
}

func preferColorScheme(scheme string) browser.Step {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia,
			emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		return err
	})
}
