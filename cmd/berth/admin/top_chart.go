package admin

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/timeline"
)

// style has the parameters of the sequence that selects a colour (SGR of ECMA-48).
type style string

const (
	plain style = ""
	bold  style = "1"
	faint style = "2"
	red   style = "31"   // only for broken GPUs
	blue  style = "1;34" // only for the present
)

// peopleColours are readable on a light and on a dark background.
var peopleColours = []style{"38;5;37", "38;5;172", "38;5;133", "38;5;70", "38;5;74", "38;5;136", "38;5;169", "38;5;30", "38;5;99", "38;5;101", "38;5;173", "38;5;35", "38;5;139", "38;5;66", "38;5;106"}

const (
	gutterWidth    = 9 // for the index and the present load of a GPU
	narrowestChart = 20
	otherWorkspace = "another workspace"
)

var loadBars = []rune("▁▂▃▄▅▆▇")

// chart draws a timeline with one character for each GPU and period. Each meaning has its own character, so that the
// picture needs no colours.
type chart struct {
	*timeline.Timeline
	queue      []model.QueueEntry
	expected   map[string][]model.QueueEntry // by the id of the host
	width      int                           // of a line
	columns    int                           // of a lane
	zone       *time.Location
	hasColours bool
	colours    map[string]style // by user
	out        strings.Builder
}

func newChart(lanes *timeline.Timeline, queue []model.QueueEntry, width int, zone *time.Location, hasColours bool) *chart {
	width = max(width, narrowestChart)
	c := &chart{Timeline: lanes, queue: queue, width: width, columns: width - gutterWidth, zone: zone, hasColours: hasColours,
		expected: map[string][]model.QueueEntry{}, colours: map[string]style{"": faint}}
	for _, e := range queue {
		c.expected[e.Node] = append(c.expected[e.Node], e)
	}
	return c
}

// colourOf returns the colour of a user. A hash of the name selects the colour, unless the colour is in use.
func (c *chart) colourOf(user string) style {
	if c.colours[user] == plain {
		at := int(crc32.ChecksumIEEE([]byte(user)) % uint32(len(peopleColours)))
		for range peopleColours {
			if !slices.Contains(slices.Collect(maps.Values(c.colours)), peopleColours[at]) {
				break
			}
			at = (at + 1) % len(peopleColours)
		}
		c.colours[user] = peopleColours[at]
	}
	return c.colours[user]
}

type cell struct {
	char  rune
	style style
}

// row has the cells of a lane. The zero cell is empty.
type row []cell

func (r row) fill(char rune, s style) {
	for i := range r {
		r[i] = cell{char, s}
	}
}

// label writes the first of the texts that leaves at least one cell of the row visible.
func (r row) label(s style, texts ...string) {
	for _, text := range texts {
		if chars := []rune(words.Sanitize(text)); len(chars) < len(r) {
			for i, char := range chars {
				r[i] = cell{char, s}
			}
			return
		}
	}
}

// columnOf returns the column of a time: 0 before the period, and c.columns after the period.
func (c *chart) columnOf(at time.Time) int {
	return min(max(int(float64(at.Sub(c.From))/float64(c.To.Sub(c.From))*float64(c.columns)), 0), c.columns)
}

// columnsOf returns the columns of a period: at least one, if the period is visible. A zero end means no end.
func (c *chart) columnsOf(from, until time.Time) (first, end int) {
	if until = cmp.Or(until, c.To); !until.After(c.From) || !from.Before(c.To) {
		return 0, 0
	}
	first = c.columnOf(from)
	return first, max(first+1, c.columnOf(until))
}

// future returns the cells of a period to the right of the line of the present.
func (c *chart) future(r row, from, until time.Time) row {
	first, end := c.columnsOf(from, until)
	return r[min(max(first, c.columnOf(c.Now)+1), end):end]
}

func (c *chart) laneRow(host *timeline.HostLanes, lane *timeline.Lane) row {
	r := make(row, c.columns)
	for _, reserved := range host.Reservations {
		if slices.Contains(reserved.GPUs, lane.Index) {
			first, end := c.columnsOf(reserved.From, reserved.Until)
			r[first:end].fill('=', c.colourOf(reserved.User))
			c.future(r, reserved.From, reserved.Until).label(c.colourOf(reserved.User), labelsOn(lane, reserved.GPUs, reserved.Name, "")...)
		}
	}
	c.drawOutages(r, host, lane, '-', faint, timeline.Down, timeline.Maintenance) // runs may go on there
	for _, run := range host.Runs {
		if slices.Contains(run.GPUs, lane.Index) {
			c.drawRun(r, lane, &run)
		}
	}
	for _, e := range c.expectedOn(host, lane.Index) {
		if part, colour := c.future(r, e.StartsAt, e.EndsAt), c.colourOf(e.User); len(part) > 0 {
			part.fill('·', colour)
			part[len(part)-1].char, part[0].char = ']', '['
			part[1:].label(colour, labelsOn(lane, e.GPUs, cmp.Or(e.Array, e.Name, otherWorkspace), e.User)...)
		}
	}
	c.drawOutages(r, host, lane, '×', red, timeline.Broken)
	if now := c.columnOf(c.Now); now < c.columns {
		r[now] = cell{'│', blue}
	}
	return r
}

func (c *chart) drawOutages(r row, host *timeline.HostLanes, lane *timeline.Lane, char rune, s style, kinds ...timeline.OutageKind) {
	for _, outage := range host.Outages {
		if slices.Contains(kinds, outage.Kind) && slices.Contains(outage.GPUs, lane.Index) {
			first, end := c.columnsOf(outage.From, outage.Until)
			r[first:end].fill(char, s)
		}
	}
}

func (c *chart) drawRun(r row, lane *timeline.Lane, run *timeline.LaneRun) {
	colour := c.colourOf(run.Owner)
	first, end := c.columnsOf(run.From, cmp.Or(run.Until, c.Now))
	for column := first; column < end; column++ {
		r[column] = cell{c.loadBar(lane, column), colour}
	}
	labelEnd := end
	for _, idle := range run.Idle {
		if from, to := c.columnsOf(idle.From, cmp.Or(idle.Until, c.Now)); slices.Contains(idle.GPUs, lane.Index) && to > 0 {
			r[from:to].fill('/', colour)
			// The label doesn't cover the idle time, unless the run has hardly any other time.
			if from > first+2 {
				labelEnd = min(labelEnd, from+1)
			}
		}
	}
	r[first:labelEnd].label(colour+";1", labelsOn(lane, run.GPUs, cmp.Or(run.Array, run.Name, otherWorkspace), run.Owner)...)
	if run.Until.IsZero() {
		c.future(r, c.Now, run.EndsBy).fill('░', colour)
	}
}

// labelsOn returns the labels of a block on a lane, the longest first. If the block covers the lane above too, the label
// is a ditto mark.
func labelsOn(lane *timeline.Lane, indexes []int, name, owner string) []string {
	if slices.Contains(indexes, lane.Index-1) {
		return []string{`"`}
	}
	if owner == "" {
		return []string{name}
	}
	return []string{name + " " + owner, name, owner, string([]rune(owner)[:min(2, len([]rune(owner)))])}
}

// loadBar returns the character for the mean load of a GPU in the period of a column.
func (c *chart) loadBar(lane *timeline.Lane, column int) rune {
	steps := c.To.Sub(c.From).Seconds() / float64(c.StepSeconds) / float64(c.columns) // of a column
	first := int(float64(column) * steps)
	end := max(first+1, int(float64(column+1)*steps))
	sum, known := 0, 0
	for _, percent := range lane.Load[min(first, len(lane.Load)):min(end, len(lane.Load))] {
		if percent != timeline.UnknownLoad {
			sum, known = sum+int(percent), known+1
		}
	}
	if known == 0 {
		return '▒'
	}
	return loadBars[min(sum/known*len(loadBars)/100, len(loadBars)-1)]
}

// axis returns the times above the lanes. Each time begins in its column.
func (c *chart) axis() row {
	r := make(row, c.columns+1) // a label needs a free cell at its end
	write := func(at time.Time, s style, text string) {
		first := c.columnOf(at)
		end := first + len([]rune(text)) + 1
		if end <= len(r) && !slices.ContainsFunc(r[max(first-1, 0):end], func(c cell) bool { return c.char != 0 }) {
			r[first:end].label(s, text)
		}
	}
	write(c.Now, blue, "▼ "+c.clock(c.Now))
	hours := 24 * 7 // between two labels
	for _, n := range []int{96, 48, 24, 12, 6, 3, 2, 1} {
		if float64(n)/c.To.Sub(c.From).Hours()*float64(c.columns) >= 8 {
			hours = n
		}
	}
	year, month, day := c.From.In(c.zone).Date()
	for hour := 0; ; hour += hours {
		switch at := time.Date(year, month, day, hour, 0, 0, 0, c.zone); {
		case at.After(c.To):
			return r[:c.columns]
		case at.Before(c.From):
		case hour%24 == 0:
			write(at, plain, at.Format("Mon 2"))
		default:
			write(at, faint, at.Format("15:04"))
		}
	}
}

func (c *chart) writeRow(gutter string, r row) {
	c.out.WriteString(gutter + strings.Repeat(" ", max(0, gutterWidth-len(gutter))))
	for len(r) > 0 && r[len(r)-1].char == 0 {
		r = r[:len(r)-1]
	}
	for len(r) > 0 {
		var text []rune
		s := r[0].style
		for ; len(r) > 0 && r[0].style == s; r = r[1:] {
			text = append(text, cmp.Or(r[0].char, ' '))
		}
		c.out.WriteString(c.paint(s, string(text)))
	}
	c.out.WriteString("\n")
}

func (c *chart) writeText(s style, text string) { c.writeWrapped(s, strings.Fields(text), " ") }

// writeWrapped joins parts, and begins an indented line where a part doesn't fit. A part that is too long is cut.
func (c *chart) writeWrapped(s style, parts []string, separator string) {
	var line []rune
	flush := func() {
		if line = []rune(strings.TrimRight(string(line), " ")); len(line) > c.width {
			line = append(line[:c.width-1], '…')
		}
		c.out.WriteString(c.paint(s, string(line)) + "\n")
	}
	for i, part := range parts {
		switch chars := []rune(words.Sanitize(part)); {
		case i == 0:
			line = chars
		case len(line)+len(separator)+len(chars) > c.width:
			flush()
			line = append([]rune("    "), chars...)
		default:
			line = slices.Concat(line, []rune(separator), chars)
		}
	}
	flush()
}

func (c *chart) paint(s style, text string) string {
	if !c.hasColours || s == plain {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}
