package metricsfile

import (
	"slices"

	"berth/model/jobmetrics"
)

// A program that cross-validates may log all of its folds to one file. The file's last value is then just the last
// fold's. This file notices that, and adds a metric for each fold, so that a sweep isn't ranked by one of them unasked.

// maxPasses is the most passes that get a metric. If the steps start again more often than that, they probably count
// the batches of each epoch.
const maxPasses = 20

// position says where in a job's training a value was logged.
type position struct {
	axis  string  // the most preferred of axisKeys that the value's record has, or empty if it has none
	step  float64 // the value of that key
	epoch float64

	hasFold bool // whether the record has a number under the key "fold"
	fold    float64
}

// passes tracks the times that a series has started again. A pass is one training within a file.
type passes struct {
	ends      []float64 // the last values of the finished passes, up to maxPasses of them
	byFold    bool      // whether any pass ended because the fold changed
	latest    position
	value     float64 // the number at latest
	firstStep float64 // of the current pass
	length    int     // how many numbers the current pass has

	// hasSummary is set if the last number had neither a step nor a fold. It's a result for all passes, such as their
	// mean.
	hasSummary bool
}

func (p *passes) add(at position, value float64) {
	p.hasSummary = at.axis == "" && !at.hasFold
	if p.hasSummary {
		return
	}

	// A step in the first quarter of the range isn't a resume (see series.isResumedAt).
	firstQuarter := p.firstStep + (p.latest.step-p.firstStep)/4
	goesBack := at.axis == p.latest.axis && at.step < p.latest.step && at.step <= firstQuarter
	startsAgain := goesBack && at.epoch <= p.latest.epoch
	nextFold := at.hasFold && p.latest.hasFold && at.fold != p.latest.fold

	if p.length > 0 && (startsAgain || nextFold) {
		if len(p.ends) < maxPasses {
			p.ends = append(p.ends, p.value)
		}
		p.byFold = p.byFold || nextFold
		p.length = 0
	}

	if p.length == 0 {
		p.firstStep = at.step
	}
	p.length++
	p.latest = at
	p.value = value
}

// metrics returns a metric with the last value of each pass, or nil if the named series is from a single training.
func (p *passes) metrics(name string) (metrics []jobmetrics.Metric) {
	// A single value after the first pass is another evaluation of the same model.
	isEvaluation := len(p.ends) == 1 && p.length == 1
	isCounter := len(p.ends) == maxPasses
	if len(p.ends) == 0 || (!p.byFold && (isEvaluation || isCounter)) {
		return nil
	}

	values := slices.Concat(p.ends, []float64{p.value})
	for i, number := range values[:min(len(values), maxPasses)] {
		m := jobmetrics.Metric{Name: shortened(runPrefix(i) + "/" + name), SharedName: name}
		setNumber(&m, number)
		metrics = append(metrics, m)
	}
	return metrics
}
