package simhost

import (
	"fmt"
	"hash/fnv"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"berth/model"
)

// The demo doesn't run any real programs. A run's load, memory use and training loss are functions of its age and a
// seed, so they can be recomputed for any moment in the past. The constants in the formulas have no meaning beyond
// making the curves look plausible.

// Pattern is the shape of a program's load over time.
type Pattern int

// The load patterns that can be simulated.
const (
	Command     Pattern = iota // a short command
	Training                   // full load, with a short dip at each checkpoint
	Varying                    // medium load, like an evaluation job
	Interactive                // short bursts, like a notebook
	Serving                    // short bursts from a model server
)

// Forever is the end of a Span that never ends. It's far longer than any demo runs.
const Forever = 100 * 365 * 24 * time.Hour

// Span is a period within a run, measured from the run's start.
type Span struct{ From, To time.Duration }

// Program describes the work that a run simulates.
type Program struct {
	Pattern  Pattern
	Length   time.Duration // how long it runs, or 0 to run until it's stopped
	Idle     []Span        // the idle periods, in order
	Diverges bool          // whether it ends by failing with a NaN loss

	extraLoss float64 // added to the training loss to simulate poor hyperparameters
}

var (
	sleepCommand    = regexp.MustCompile(`\bsleep ([1-9]\d{0,5})\b`)
	trainingCommand = regexp.MustCompile(`train|torchrun|\.py\b`)
)

// GuessProgram returns a plausible program for a run, based on its kind and command. Notebooks and services go idle
// after a few minutes. A training command runs for a few minutes, "sleep N" idles for N seconds, and any other command
// exits right away.
func GuessProgram(run *model.Run) Program {
	command := strings.Join(run.Spec.Command, " ")
	sleep := sleepCommand.FindStringSubmatch(command)
	switch {
	case run.Spec.IsService():
		return Program{Pattern: Serving, Idle: []Span{{3 * time.Minute, Forever}}}
	case run.Kind != model.KindJob:
		return Program{Pattern: Interactive, Idle: []Span{{3 * time.Minute, Forever}}}
	case trainingCommand.MatchString(command):
		return Program{Pattern: Training, Length: 4 * time.Minute}
	case sleep != nil:
		seconds, _ := strconv.Atoi(sleep[1]) // can't fail, since the pattern matches at most six digits
		return Program{Length: time.Duration(seconds) * time.Second, Idle: []Span{{0, Forever}}}
	}
	return Program{Length: time.Second}
}

// WithParameters returns p adjusted to the hyperparameters of one job in a sweep. The loss is lowest near lr=3.6e-4 and
// weight_decay=0.09. A high learning rate with no weight decay diverges.
func (p Program) WithParameters(values map[string]string) Program {
	// Shorten each job by up to 14%, so that they don't all finish together.
	jitter := noise(seedOf(values["index"]), 6)
	p.Length -= time.Duration(float64(p.Length) * 0.14 * jitter).Round(time.Second)

	// If the sweep doesn't have these parameters, parsing fails and leaves them at 0.
	rate, _ := strconv.ParseFloat(values["lr"], 64)
	decay, _ := strconv.ParseFloat(values["weight_decay"], 64)
	plausible := rate > 0 && rate < 10 && decay >= 0 && decay < 10
	if !plausible {
		return p
	}

	p.extraLoss = 0.01 + 0.52*math.Pow(math.Log10(rate/3.6e-4), 2) + 9*(decay-0.09)*(decay-0.09)
	if rate >= 2e-3 && decay == 0 {
		p.Length = p.Length / 4
		p.Diverges = true
	}
	return p
}

// idleSpanAt returns the idle period that contains age, if there is one.
func (p *Program) idleSpanAt(age time.Duration) (span Span, idle bool) {
	for _, s := range p.Idle {
		if s.From <= age && age < s.To {
			return s, true
		}
	}
	return Span{}, false
}

// unusedTime returns how long the container's GPUs have been idle, for the cluster's usage accounting. As on a real
// node, the first minute of each idle period counts as a pause in the work, not as idle time.
func (c *container) unusedTime(age time.Duration) (unused model.UnusedTime) {
	for _, span := range c.Idle {
		if len(c.run.Devices) > 0 {
			length := min(span.To, age) - span.From
			unused.IdleMS += max(0, length-time.Minute).Milliseconds()
		}
	}
	return unused
}

func seedOf(text string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(text))
	return h.Sum64()
}

// noise returns a random-looking number between 0 and 1 that depends only on its arguments.
func noise(seed uint64, i int) float64 {
	x := seed + uint64(i)*0x9e3779b97f4a7c15 // #nosec G115 -- only the bits matter
	for range 3 {
		x = (x ^ x>>29) * 0xbf58476d1ce4e5b9
	}
	return float64(x>>11) / (1 << 53)
}

// wave returns a number between 0 and 1 that drifts smoothly as age increases, reaching a new noise value every period.
func wave(seed uint64, age, period time.Duration) float64 {
	i := int(age / period)
	from := noise(seed, i)
	to := noise(seed, i+1)

	// Interpolate with the smoothstep function.
	t := float64(age%period) / float64(period)
	return from + (to-from)*t*t*(3-2*t)
}

// loadAt returns the utilization of the GPU with the given index, from 0 to 1. It's only 0 while the run is idle.
func (c *container) loadAt(age time.Duration, index int) float64 {
	if _, idle := c.idleSpanAt(age); idle {
		return 0
	}

	jitter := wave(c.seed+uint64(index), age, 25*time.Second) // #nosec G115 -- not negative
	switch c.Pattern {
	case Training:
		checkpointEvery := 2*time.Hour + time.Duration(noise(c.seed, -1)*float64(2*time.Hour))
		checkpointTakes := min(6*time.Minute, c.Length/30)
		if age%checkpointEvery < checkpointTakes {
			return 0.2 + 0.2*jitter
		}
		return 0.9 + 0.05*wave(c.seed, age, 20*time.Minute) + 0.05*jitter
	case Varying:
		return 0.3 + 0.3*wave(c.seed, age, 80*time.Minute) + 0.18*wave(c.seed+1, age, 12*time.Minute) + 0.1*jitter
	default:
		return 0.08 + 0.8*wave(c.seed, age, 17*time.Minute)*(0.4+0.6*wave(c.seed+1, age, 4*time.Minute)) + 0.1*jitter
	}
}

// memoryAt returns the fraction of memory in use. It ramps up during the first minute and then stays constant, even
// while the program is idle.
func (c *container) memoryAt(age time.Duration) float64 {
	return (0.55 + 0.35*noise(c.seed, -2)) * min(1, 0.3+age.Minutes())
}

// trainingSteps is the number of steps in a complete training run.
const trainingSteps = 40_000

// progressAt returns the fraction of training that is done. A run that diverges only gets a quarter of the way.
func (c *container) progressAt(age time.Duration) float64 {
	progress := min(1, float64(age)/float64(c.Length))
	if c.Diverges {
		return progress / 4
	}
	return progress
}

// lossAt returns the training loss at the given progress. It decays exponentially toward a final value.
func (c *container) lossAt(progress float64) float64 {
	const initial = 3.9
	final := 2.16 + c.extraLoss + 0.02*noise(c.seed, -3)
	if c.extraLoss == 0 { // not part of a sweep, so vary the final loss at random instead
		final += 0.4 * noise(c.seed, -4)
	}

	timeConstant := 0.15 + 0.2*min(1, c.extraLoss)
	jitter := noise(c.seed, int(progress*trainingSteps)) - 0.5
	loss := final + (initial-final)*math.Exp(-progress/timeConstant) + 0.03*jitter
	if c.Diverges {
		loss += 220 * math.Pow(max(0, progress-0.16), 2)
	}
	return loss
}

// hasMetrics reports whether the program writes the file metrics.json.
func (p *Program) hasMetrics() bool { return p.Pattern == Training || p.Pattern == Varying }

// metricsAt returns the contents of metrics.json at the given age.
func (c *container) metricsAt(age time.Duration) string {
	if !c.hasMetrics() {
		return ""
	}

	const totalLines = 80 // for a complete training run, not counting the line for step 0
	lastLine := int(c.progressAt(age) * totalLines)

	var text strings.Builder
	for i := 0; i <= lastLine; i++ {
		loss := c.lossAt(float64(i) / totalLines)
		if c.Diverges && i == totalLines/4 { // the last line that a diverging run writes
			loss = math.NaN()
		}

		step := i * trainingSteps / totalLines
		accuracy := max(0, 0.912-(loss-2.17)*0.31)
		fmt.Fprintf(&text, `{"step": %d, "val_loss": %.4f, "accuracy": %.4f}`+"\n", step, loss, accuracy)
	}
	return text.String()
}
