package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
	"berth/model/timeline"
)

// Limits of the flag --span. The server keeps five weeks.
const (
	shortestSpan = time.Hour
	longestSpan  = 35 * 24 * time.Hour
)

// timelineFlags are the flags of berth top --timeline.
type timelineFlags struct {
	span time.Duration
	node string
}

// showTimeline draws the timeline: on a terminal again and again, unless once is set.
func showTimeline(ctx context.Context, a *cli.App, cl *client.Client, flags timelineFlags, once bool) error {
	if flags.span < shortestSpan || flags.span > longestSpan {
		return cli.Usagef("--span must be between 1h and 35d")
	}
	return cli.Repeat(ctx, a, once, topInterval, func(screen *output.Screen) error {
		width := 120 // of output for a file or a pipe
		if prompt.IsTerminal(a.Stdout) {
			width, _ = output.TerminalSize(a.Stdout)
		}
		from := time.Now().Add(-flags.span * 2 / 3)
		lanes, err := cl.Timeline(ctx, timeline.Query{From: from, To: from.Add(flags.span), Node: flags.node})
		if err != nil {
			return err
		}
		if a.IsMachineReadable() {
			return a.WriteDocument(lanes)
		}
		queue, err := cli.ListAll(ctx, cl.Queue, client.ListOptions{Others: true})
		if err != nil {
			return err
		}
		text := newChart(lanes, queue, width, time.Local, output.HasColours(a.Stdout)).draw()
		if screen != nil {
			screen.Show(text)
			return nil
		}
		_, err = fmt.Fprint(a.Stdout, text)
		return err
	})
}

// draw returns the whole picture. No line is longer than the width of the chart.
func (c *chart) draw() string {
	if len(c.Hosts) == 0 {
		c.writeText(plain, "No host has GPUs.")
		return c.out.String()
	}
	c.writeText(bold, c.headline())
	for i := range c.Hosts {
		c.writeProblems(&c.Hosts[i])
	}
	c.out.WriteString("\n")
	c.writeRow("", c.axis())
	for i := range c.Hosts {
		host := &c.Hosts[i]
		c.writeText(bold, describeHost(host))
		for _, lane := range host.Lanes {
			load := ""
			if lane.LoadNow != nil {
				load = strconv.Itoa(*lane.LoadNow) + " %"
			}
			c.writeRow(fmt.Sprintf("%2d %5s", lane.Index, load), c.laneRow(host, &lane))
		}
	}
	c.out.WriteString("\n")
	c.writeWrapped(faint, []string{"▂▅▇ load", "▒ load unknown", "/// idle", "░ may run until", "[··] expected", "=== reserved", "××× broken", "--- host away"}, "  ")
	c.writeQueue()
	return c.out.String()
}

func (c *chart) headline() string {
	free, all := 0, 0
	for _, host := range c.Hosts {
		if !host.IsRemoved {
			free, all = free+countFree(&host), all+len(host.Lanes)
		}
	}
	switch free {
	case 0:
		return "No GPU is free."
	case 1:
		return fmt.Sprintf("1 of %s is free.", words.Count(all, "GPU"))
	}
	return fmt.Sprintf("%d of %d GPUs are free.", free, all)
}

func countFree(host *timeline.HostLanes) (free int) {
	for _, lane := range host.Lanes {
		if lane.IsFree {
			free++
		}
	}
	return free
}

func describeHost(host *timeline.HostLanes) string {
	if host.IsRemoved || len(host.Lanes) == 0 {
		return host.Name + ": removed from the cluster"
	}
	first := host.Lanes[0]
	if slices.ContainsFunc(host.Lanes, func(l timeline.Lane) bool { return l.Type != first.Type }) {
		return fmt.Sprintf("%s: %d GPUs, %d free", host.Name, len(host.Lanes), countFree(host))
	}
	text := fmt.Sprintf("%s: %d × %s, %d free", host.Name, len(host.Lanes), first.Type, countFree(host))
	if first.Rate > 0 {
		text += ", " + words.Money(first.Rate) + " an hour"
	}
	return text
}

// writeProblems writes a sentence for each run that is idle now, and for each outage that goes on.
func (c *chart) writeProblems(host *timeline.HostLanes) {
	for _, run := range host.Runs {
		at := slices.IndexFunc(run.Idle, func(idle timeline.IdleSpan) bool { return idle.Until.IsZero() })
		if at < 0 || run.IsHidden {
			continue
		}
		idle := run.Idle[at]
		text := fmt.Sprintf("%s (%s) has left %s idle since %s.", run.Name, run.Owner, nameGPUs(host, idle.GPUs), c.clock(idle.From))
		if idle.Cost > 0 {
			text += " That has cost " + words.Money(idle.Cost) + "."
		}
		c.writeText(plain, text)
	}
	for _, outage := range host.Outages {
		switch {
		case !outage.Until.IsZero():
		case outage.Kind == timeline.Broken:
			c.writeText(red, fmt.Sprintf("%s broke at %s: %s.", nameGPUs(host, outage.GPUs), c.clock(outage.From), outage.Cause))
		default:
			c.writeText(plain, fmt.Sprintf("No run can start on %s since %s: %s.", nameGPUs(host, outage.GPUs), c.clock(outage.From), outage.Cause))
		}
	}
}

// nameGPUs returns a text such as "GPU 7 of h100-b", or only the name of the host for all its GPUs.
func nameGPUs(host *timeline.HostLanes, indexes []int) string {
	if len(indexes) == len(host.Lanes) {
		return host.Name
	}
	noun := "GPU "
	if len(indexes) > 1 {
		noun = "GPUs "
	}
	return noun + strings.Join(output.Map(indexes, strconv.Itoa), ", ") + " of " + host.Name
}

// maxQueueLines limits the list of waiting runs, because an array may have hundreds of members.
const maxQueueLines = 10

func (c *chart) writeQueue() {
	if len(c.queue) == 0 {
		return
	}
	c.out.WriteString("\n")
	c.writeText(bold, "Waiting, in this order")
	shown := c.queue[:min(len(c.queue), maxQueueLines)]
	names, width := make([]string, len(shown)), 0
	for i, e := range shown {
		names[i] = fmt.Sprintf("%s (%s), %s", e.Name, e.User, words.GPUs(int64(e.Resources.GPUCount*e.Resources.MilliPerGPU())))
		if e.IsHidden {
			names[i] = otherWorkspace + ", " + words.Count(e.Resources.GPUCount, "GPU")
		}
		width = max(width, len([]rune(names[i])))
	}
	for i, e := range shown {
		position, start := "-", cmp.Or(e.Why, "its start is unknown")
		if e.Position > 0 {
			position = strconv.Itoa(e.Position)
		}
		if !e.StartsAt.IsZero() {
			start = "about " + c.clock(e.StartsAt) + " " + e.Why
		}
		c.writeWrapped(c.colourOf(e.User), append([]string{fmt.Sprintf("%2s  %-*s ", position, width, names[i])}, strings.Fields(start)...), " ")
	}
	if more := len(c.queue) - len(shown); more > 0 {
		c.writeText(plain, fmt.Sprintf("and %d more, which berth queue lists", more))
	}
}

// clock returns a time such as "16:05", with the weekday or the date if the day isn't today.
func (c *chart) clock(at time.Time) string {
	switch at = at.In(c.zone); {
	case at.Format(time.DateOnly) == c.Now.In(c.zone).Format(time.DateOnly):
		return at.Format("15:04")
	case at.Sub(c.Now).Abs() < 6*24*time.Hour:
		return at.Format("Mon 15:04")
	}
	return at.Format("2 Jan 15:04")
}

// expectedOn returns the waiting runs that are expected on a GPU.
func (c *chart) expectedOn(host *timeline.HostLanes, index int) []model.QueueEntry {
	return slices.DeleteFunc(slices.Clone(c.expected[host.ID]), func(e model.QueueEntry) bool { return !slices.Contains(e.GPUs, index) })
}
