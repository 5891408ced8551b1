package web

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
)

// onLanes waits for the lanes, and runs a script in which at(gpu, share) is a point: the middle of a lane of the first
// host, at a share of the width. send(type, point) sends an event of the mouse. The script measures and sends in one
// go, so that a new answer of the server can't move the lanes in between. The script is repeated until its result is true.
func onLanes(script string) browser.Step {
	return browser.WaitFor(`(() => {
		const surface = document.querySelector('.lanes[aria-busy="false"] .surface');
		const at = (gpu, share) => {
			const lane = document.querySelectorAll('.lane-name')[gpu].getBoundingClientRect(), all = surface.getBoundingClientRect();
			return { clientX: all.left + share * all.width, clientY: lane.top + lane.height / 2 };
		};
		const send = (type, point) => surface.dispatchEvent(new PointerEvent(type, { ...point, pointerId: 1, pointerType: 'mouse', bubbles: true }));
		const ink = ({ clientX, clientY }) => {
			const canvas = surface.querySelector('canvas'), box = canvas.getBoundingClientRect();
			return canvas.getContext('2d').getImageData(clientX - box.left, clientY - box.top, 1, 1).data.join();
		};
		` + script + `
	})()`)
}

// dragLanes drags from one lane and share of the width to another.
func dragLanes(firstGPU int, from float64, lastGPU int, to float64) browser.Step {
	return onLanes(fmt.Sprintf(`const end = at(%d, %f); send('pointerdown', at(%d, %f)); `+
		`send('pointermove', end); send('pointerup', end); return true`, lastGPU, to, firstGPU, from))
}

func clickLane(gpu int, fraction float64) browser.Step {
	return onLanes(fmt.Sprintf(`for (const type of ['pointerdown', 'pointerup', 'click']) send(type, at(%d, %f)); return true`, gpu, fraction))
}

// hoverLane moves the mouse to a point until the tooltip has a text.
func hoverLane(gpu int, fraction float64, text string) browser.Step {
	return onLanes(fmt.Sprintf(`send('pointermove', at(%d, %f)); return document.querySelector('.lanes .tip')?.innerText.includes(%q) === true`, gpu, fraction, text))
}

func showsInstance(inst *model.Instance) browser.Step {
	return browser.WaitFor(`location.pathname.endsWith('/` + inst.ID + `')`)
}

func hasQuery(query string) browser.Step {
	return browser.WaitFor(fmt.Sprintf(`location.pathname === '/ui/' && location.search === %q`, query))
}

// changeTimeline lets a script change the variable timeline in each later answer of GET /timeline. Real GPUs need
// minutes to count as idle, and a test host doesn't have 400 GPUs.
func changeTimeline(script string) browser.Step {
	return browser.Script(`{
		const original = window.originalFetch ??= fetch;
		window.fetch = async (request) => {
			const answer = await original(request);
			if (!request.url?.includes('/v1/timeline')) return answer;
			const timeline = await answer.json();
			` + script + `;
			return Response.json(timeline);
		};
		document.dispatchEvent(new Event('visibilitychange')); // the page reads everything again
	}`)
}

const twoDays = "?range=2d"

// TestTimeline follows a small lab on the home screen. The present is in the middle of the lanes.
func TestTimeline(t *testing.T) {
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	p := newPage(t, d)
	p.signIn(d.Client, "")
	p.do("an empty cluster", browser.SeeText("All 8 GPUs free"),
		browser.SeeText("No runs yet."), browser.SeeText("Open a notebook"), hoverLane(3, 0.7, "8 GPUs free"))

	d.Create("nb", "demo")
	nb := d.WaitFor("nb", "running")
	p.do("a run appears", browser.SeeText("7 GPUs free"), browser.SeeText("Your run nb is using 1 GPU."))
	p.do("a short history is shown large", browser.WaitFor(`!document.querySelector('.segments [aria-pressed="true"]')`),
		browser.Type("-"), hasQuery("?range=1h"), browser.Open(p.address(twoDays)))
	lane := p.laneOf("nb")
	other := (lane + 4) % 8
	p.do("the run is drawn", hoverLane(lane, 0.7, "no end time"), onLanes(fmt.Sprintf(`return ink(at(%d, 0.8)) !== ink(at(%d, 0.8))`, lane, other)))
	p.do("a click opens the run", clickLane(lane, 0.7), showsInstance(nb), browser.Script(`history.back()`), hasQuery(twoDays))

	p.do("ranges", browser.ClickText("7d"), hasQuery("?range=7d"),
		browser.See(`.segments :nth-child(3)[aria-pressed="true"]`), browser.Type("+"), hasQuery("?range=4d"),
		browser.Open(p.address("?range=1h&from=2026-01-05T10:00Z")), browser.SeeText("7 GPUs free"), browser.ClickText("Jump to now"), hasQuery("?range=1h"),
		browser.ClickText("2d"), browser.See(`.segments :nth-child(2)[aria-pressed="true"]`),
		dragLanes(0, 0.125, 0, 0.25), browser.WaitFor(`location.search.startsWith('?range=6h&from=')`), browser.Open(p.address(twoDays)))

	first := 6 - lane/4*4 // two lanes in the other half of the host
	p.do("a drag reserves these GPUs", browser.SeeText("Reserve…"), hoverLane(first, 0.6, "free"),
		dragLanes(first, 0.625, first+1, 0.75), browser.SeeText("2 GPUs on"), browser.ClickText("Reserve"),
		browser.See("section.reserved li"), hoverLane(first+1, 0.7, fmt.Sprintf("GPUs %d and %d on", first, first+1)),
		hoverLane(first, 0.7, "reserved from"), hoverLane(first, 0.55, "until"))
	p.do("a reservation beyond the picture", browser.Open(p.address("?range=1h")), hoverLane(first, 0.7, "until"), browser.Open(p.address(twoDays)))
	p.do("deleting asks", clickLane(first, 0.7), browser.ClickText("Delete…"), browser.ClickText("Delete reservation"),
		browser.WaitFor(`!document.querySelector('section.reserved, dialog')`), hoverLane(first, 0.7, "nothing scheduled"))

	mary := d.As("mary", model.RoleMember)
	large, err := mary.Instances.Create(t.Context(), daemon.NewInstance("large", "demo", 8))
	if err != nil {
		t.Fatal(err)
	}
	d.Run("set", "nb", "--max-duration", "6h")
	p.do("the expected run", browser.WaitFor(`/mary\s+large[^]*around/.test(document.querySelector('.waiting-lines')?.innerText)`),
		hoverLane(other, 0.9, "expected to start around"))
	p.do("one person", onLanes(fmt.Sprintf(`window.before = ink(at(%d, 0.95)); return true`, other)),
		browser.Click(`.crew [aria-label="root"]`), hasQuery(twoDays+"&only=root"),
		onLanes(fmt.Sprintf(`return ink(at(%d, 0.95)) !== before`, other)))
	p.do("the table", browser.ClickText("Table view"), hasQuery(twoDays+"&only=root&view=table"),
		browser.WaitFor(`[...document.querySelectorAll('.block-table td:first-child')].map((cell) => cell.innerText).join() === 'nb'`), browser.Open(p.address(twoDays)))
	p.do("the keyboard", hoverLane(other, 0.9, "large"), browser.Fill(".surface", kb.ArrowLeft), browser.See(".lanes .ring"),
		browser.Type(kb.Escape), browser.WaitFor(`!document.querySelector('.lanes .ring, .lanes .tip')`),
		hoverLane(lane, 0.55, "nb"), browser.Type(kb.ArrowRight), browser.SeeText("expected to start around"), browser.Type(kb.Enter), showsInstance(large))
	if err := mary.Instances.Delete(t.Context(), large.ID); err != nil {
		t.Fatal(err)
	}

	checkTimelineOfMember(t, d, lane, other)
	checkTimelineWithTroubles(p, lane)
	d.WaitStatus("nb", model.StatusStopped, "stop_requested")
}

// laneOf returns the index of the GPU of a run, as the table of the timeline says it.
func (p *page) laneOf(name string) (gpu int) {
	p.t.Helper()
	cell := fmt.Sprintf(`[...document.querySelectorAll('.block-table tr')].find((row) => row.cells[0].innerText === %q)?.cells[2].innerText`, name)
	p.do("the row of "+name, browser.ClickText("Table view"), browser.WaitFor(cell+` !== undefined`))
	text, err := p.b.Text(cell)
	if _, scanErr := fmt.Sscanf(text, "GPU %d on", &gpu); err != nil || scanErr != nil {
		p.t.Fatalf("the place of %s is %q: %v, %v", name, text, err, scanErr)
	}
	p.do("the picture", browser.ClickText("Chart view"))
	return gpu
}

// checkTimelineOfMember looks at the timeline on a phone, as a member of another workspace.
func checkTimelineOfMember(t *testing.T, d *daemon.Daemon, usedGPU, freeGPU int) {
	d.Run("workspace", "create", "vision")
	d.Run("member", "add", "vera", "-w", "vision")
	key, err := d.Client.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: "vera"})
	if err != nil {
		t.Fatal(err)
	}
	p := newPage(t, d)
	p.do("a phone", chromedp.EmulateViewport(390, 844))
	p.signIn(d.WithKey(key.Secret), "")
	p.do("the run of another workspace", hoverLane(usedGPU, 0.6, "another workspace"), browser.WaitFor(`!/\bnb\b/.test(document.querySelector('main').innerText)`))
	p.do("a tap on free time", browser.SeeText("Reserve…"), hoverLane(freeGPU, 0.7, "nothing scheduled"), clickLane(freeGPU, 0.7),
		browser.SeeText("Only cluster admins can reserve GPUs"), browser.SeeText("--for-user vera --for-workspace vision"))
}

// checkTimelineWithTroubles shows a large cluster, an error, a broken GPU and an idle run. The run is given back.
func checkTimelineWithTroubles(p *page, usedGPU int) {
	p.do("400 GPUs", browser.Open(p.address(twoDays)), browser.SeeText("7 GPUs free"),
		changeTimeline(`timeline.nodes = Array.from({ length: 50 }, (_, at) => ({ ...timeline.nodes[0], id: 'n' + at, name: 'gpu-' + at }))`),
		browser.SeeText("350 of 400 GPUs free"), browser.Click(".names li:nth-child(3) .fold"),
		hasQuery(twoDays+"&open=gpu-2"), browser.ClickText("Collapse all"), browser.ClickText("Expand all"),
		browser.WaitFor(`document.querySelectorAll('.lane-name').length === 400`),
		onLanes(`document.querySelector('.names li:last-child').scrollIntoView(); `+
			`return ink(at(399, 0.2)) !== '0,0,0,0' && surface.querySelector('canvas').height <= 2 * innerHeight`))
	p.do("an error", changeTimeline(`return Response.json({ detail: 'The history is away.' }, { status: 500 })`),
		browser.SeeText("The history is away."), browser.SeeText("Try again"),
		browser.SeeText("350 of 400 GPUs free"), browser.Open(p.address(twoDays)), browser.SeeText("7 GPUs free"))
	p.do("a broken GPU and an idle run", changeTimeline(fmt.Sprintf(`const [host] = timeline.nodes;
		host.outages.push({ kind: 'broken', gpus: [%d], from: timeline.from, cause: 'memory errors', advice: 'replace the GPU' });
		for (const run of host.runs) run.idle = [{ gpus: run.gpus, from: run.from, until: run.until }]`, 7-usedGPU)),
		browser.SeeText(": memory errors."), browser.ClickText("Details"), browser.SeeText("Replace the GPU"), browser.Click(`dialog [aria-label="Close"]`),
		browser.SeeText("nb has been idle since"), browser.ClickText("Stop"),
		browser.SeeText("Undo"), browser.WaitFor(`!document.body.innerText.includes("has been idle")`))
}
