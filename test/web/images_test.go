package web

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"image/png"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// plot returns a 480 by 320 picture of a loss curve.
func plot() image.Image {
	picture := image.NewPaletted(image.Rect(0, 0, 480, 320), color.Palette{color.White, color.Black})
	for x := range 480 {
		y := 300 - int(280*math.Exp(-float64(x)/100))
		for thickness := range 4 {
			picture.Set(x, y+thickness, color.Black)
		}
	}
	return picture
}

func encode(t *testing.T, picture image.Image, write func(io.Writer, image.Image) error) string {
	t.Helper()
	var file bytes.Buffer
	if err := write(&file, picture); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

func writeJPEG(w io.Writer, picture image.Image) error { return jpeg.Encode(w, picture, nil) }

func writeGIF(w io.Writer, picture image.Image) error { return gif.Encode(w, picture, nil) }

// webpPixel returns a WebP image with one pixel. Go has no encoder for the format.
func webpPixel(t *testing.T) string {
	t.Helper()
	file, err := base64.StdEncoding.DecodeString("UklGRhoAAABXRUJQVlA4TA0AAAAvAAAAEAcQERGIiP4HAA==")
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

// leaveResults runs a job whose results are the given files, plus whatever the script adds to them.
func (p *page) leaveResults(job string, files map[string]string, script string) {
	p.t.Helper()
	p.d.Run("run", job, "--upload", p.writeFiles("project", files), "--image", daemon.ImageName, "--storage", "256MiB",
		"--", "sh", "-ec", "cp -r . $BERTH_RESULTS; cd $BERTH_RESULTS; "+script)
}

// seeImages waits until the page has finished loading its images, and shows exactly these. They must be sorted.
func seeImages(paths ...string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`!document.querySelector(".picture .bone") &&
		[...document.images].filter((image) => image.naturalWidth).map((image) => image.alt).sort().join() === %q`,
		strings.Join(paths, ",")))
}

// seeRefusal waits until the gallery shows a reason in place of an image.
func seeRefusal(path, reason string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`!!document.querySelector('button[title="Enlarge %s"]')?.innerText.includes(%q)`,
		path, reason))
}

func TestImagesAmongResults(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	mary := d.As("mary", model.RoleMember)
	p := newPage(t, d)
	p.leaveResults("train", map[string]string{
		"loss.png":            encode(t, plot(), png.Encode),
		"plots/accuracy.JPG":  encode(t, plot(), writeJPEG),
		"plots/attention.gif": encode(t, plot(), writeGIF),
		"plots/pixel.webp":    webpPixel(t),
	}, "head -c 20000000 /dev/zero >weights.pt")
	all := seeImages("loss.png", "plots/accuracy.JPG", "plots/attention.gif", "plots/pixel.webp")

	p.signIn(d.Client, "jobs/train")
	p.do("all four formats", all)
	p.checkWindows("images")

	p.do("a closer look", browser.Click(`button[title="Enlarge loss.png"]`),
		browser.WaitFor(`document.querySelector("dialog img")?.width === 480`))
	p.checkWindows("enlarged-image")

	p.do("the Files tab", browser.Open(p.address("jobs/train?tab=files&path=/.berth/results")),
		browser.Click(`.files a[href*="loss.png"]`), browser.See(`img[alt="/.berth/results/loss.png"]`),
		browser.See(`a[download="loss.png"]`))

	// A colleague can't list the job's directories, so her browser searches the start of the archive.
	d.Run("set", "train", "--access", "results=members")
	colleague := newPage(t, d)
	colleague.signIn(mary, "jobs/"+daemon.RunJSON[model.Instance](d, "get", "train").ID)
	colleague.do("shared results", browser.ClickText("Show images"), all, browser.SeeText("There may be more images"))
}

// A job's owner can't run a script in the browser of someone who looks at its results, or exhaust that browser.
func TestHostileImages(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	mary := d.As("mary", model.RoleMember)
	p := newPage(t, d)

	const script = `<script>localStorage.attacked = true</script>`
	const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">` + script + `</svg>`
	const bitmap = "BM\x1e\x00\x00\x00\x00\x00\x00\x00\x1a\x00\x00\x00\x0c\x00\x00\x00\x01\x00\x01\x00\x01\x00\x18\x00\x00\x00\xff\x00"
	picture := encode(t, plot(), png.Encode)
	p.leaveResults("scripts", map[string]string{
		"plot.svg":     svg,
		"report.html":  script,
		"svg.png":      svg,
		"html.jpg":     script,
		"bitmap.png":   bitmap, // browsers can show this format, but it isn't one of the four
		"torn.gif":     "GIF89a" + script,
		"polyglot.gif": picture + script,
	}, "true")

	refusesScripts := chromedp.Steps(seeRefusal("svg.png", "Not a PNG"), seeRefusal("html.jpg", "Not a PNG"),
		seeRefusal("bitmap.png", "Not a PNG"), browser.See(`img[alt="polyglot.gif"]`), seeImages("polyglot.gif"))
	p.signIn(d.Client, "jobs/scripts")
	p.do("scripts with the names of images", refusesScripts)
	p.checkWindows("refused-images")

	p.do("the image in a tab of its own", browser.Script(`void (window.other = open(document.images[0].src))`),
		browser.WaitFor(`other.location.protocol === "blob:" && other.document.contentType === "image/png"`),
		browser.Script(`other.close()`))
	p.do("the Files tab", browser.Open(p.address("jobs/scripts?tab=files&path=/.berth/results/plot.svg")),
		browser.See(`a[download="plot.svg"]`), refusesScripts, browser.WaitFor(`!localStorage.attacked`))

	d.Run("set", "scripts", "--access", "results=members")
	colleague := newPage(t, d)
	colleague.signIn(mary, "jobs/"+daemon.RunJSON[model.Instance](d, "get", "scripts").ID)
	colleague.do("shared results", browser.ClickText("Show images"), refusesScripts, browser.WaitFor(`!localStorage.attacked`))

	// The bomb has a few kilobytes, and one row more than the limit of 25 million pixels.
	blank := func(height int) string {
		return encode(t, image.NewPaletted(image.Rect(0, 0, 5000, height), color.Palette{color.Black}), png.Encode)
	}
	p.leaveResults("floods", map[string]string{"bomb.png": blank(5001), "largest.png": blank(5000), "seed": picture}, `
		cat seed /dev/zero | head -c 16777217 >huge.png
		mkdir samples; for n in $(seq 6000); do : >samples/$n.png; done`)

	const requests = `performance.getEntriesByType("resource").filter(({ name }) => name.includes("/files/")).length`
	p.do("huge images, and thousands of them", browser.Open(p.address("jobs/floods")),
		seeRefusal("bomb.png", "5000 × 5001 pixels"), seeRefusal("huge.png", "Too large to show"), seeImages("largest.png"),
		browser.SeeText("1–6 of 200 images"), browser.SeeText("There may be more images"), browser.WaitFor(requests+` < 10`))
	p.do("the next page", browser.ClickText("Next"), browser.SeeText("7–12 of 200 images"), seeImages())

	p.leaveResults("maze", map[string]string{"loss.png": picture}, "mkdir $(seq 1000)")
	p.do("a thousand directories", browser.Open(p.address("jobs/maze")), browser.SeeText("There may be more images"),
		seeImages("loss.png"), browser.WaitFor(requests+` <= 30 + 1`))
}
