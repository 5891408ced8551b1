// Package jobmetrics defines the summary of the metrics, such as loss or accuracy, that a job writes to files in its
// results directory. A summary has each metric's last value and a downsampled curve of its history.
package jobmetrics

import (
	"slices"
	"strconv"
)

// Limits on a summary.
const (
	MaxMetrics        = 100
	MaxPoints         = 600  // points in one curve
	MaxTotalPoints    = 6000 // points across all curves in a file
	MaxComparedPoints = 120  // points in a curve that's requested by name, usually to compare many runs
	MaxFiles          = 50
	MaxName           = 80 // bytes in a metric's name
	MaxText           = 80 // bytes in a string value
	// MaxRuns limits the number of runs in a Request, which keeps a node's response under 4 MiB.
	MaxRuns = 32
)

// Everything is the value of Request.Curve that asks for all curves and the list of files.
const Everything = "*"

// Request asks a node for the summaries of runs.
type Request struct {
	Runs  []string `json:"runs"`
	Curve string   `json:"curve,omitempty"` // the metric whose curve to include, or Everything
}

// Summary describes the results of a run.
type Summary struct {
	Run     string       `json:"run"`
	Metrics []Metric     `json:"metrics,omitempty" doc:"metrics, in file order"`
	Problem string       `json:"problem,omitempty" doc:"why metrics are missing or incomplete"`
	Files   []ResultFile `json:"files,omitempty" doc:"partial listing of $BERTH_RESULTS; returned only with curve=*"`
	// FileCount is capped, because a directory can have millions of entries.
	FileCount int `json:"file_count,omitempty" doc:"number of entries in $BERTH_RESULTS (capped at 1000)"`
}

// ResultFile is an entry in the $BERTH_RESULTS directory.
type ResultFile struct {
	Name  string `json:"name"`
	Size  int64  `json:"size_bytes"`
	IsDir bool   `json:"directory,omitempty"`
}

// Metric is a metric's last value and, optionally, its history.
type Metric struct {
	Name  string   `json:"name" doc:"metric name; nested keys are joined with dots"`
	Value *float64 `json:"value,omitempty" doc:"last value; omitted if it isn't a finite number"`
	Text  string   `json:"text,omitempty" doc:"last value if it isn't a finite number: NaN, Infinity, -Infinity, true, false or a string"`
	Curve *Curve   `json:"curve,omitempty" doc:"value history; omitted if not requested or if the metric has only one value"`
}

// Curve holds up to MaxPoints values of a metric, including the first, the last and all spikes (see Downsample).
type Curve struct {
	Axis   string     `json:"axis,omitempty" doc:"key used for steps, e.g. step or epoch; if omitted, values are numbered sequentially"`
	Steps  []float64  `json:"steps" doc:"step values, ascending"`
	Values []*float64 `json:"values" doc:"one value per step; null for NaN or infinity"`
}

// Report is the summary of the latest run of a job or array task.
type Report struct {
	Instance string `json:"instance"`
	Name     string `json:"name"`
	Summary
	IsNodeSilent bool `json:"node_silent,omitempty" doc:"whether the node that stores the metrics isn't responding; if so, retry later"`
	IsMissing    bool `json:"missing,omitempty" doc:"whether the run's metrics couldn't be read, so comparisons may be incomplete"`
}

// IsEmpty reports whether the summary has no metrics, files or problems.
func (s *Summary) IsEmpty() bool { return len(s.Metrics) == 0 && s.Problem == "" && s.FileCount == 0 }

// WithCurve returns a copy of the summary in which only the named metric has a curve, reduced to MaxComparedPoints. The
// copy has no list of files. If name is Everything, WithCurve returns s unchanged.
func (s Summary) WithCurve(name string) Summary {
	if name == Everything {
		return s
	}

	s.Metrics = slices.Clone(s.Metrics)
	s.Files = nil
	for i := range s.Metrics {
		m := &s.Metrics[i]
		if m.Name == name {
			m.Curve = m.Curve.downsampled(MaxComparedPoints)
		} else {
			m.Curve = nil
		}
	}
	return s
}

// Format formats a metric's last value with the given number of significant digits, or with all of them if digits is
// -1. Whole numbers are never rounded. It returns "" if there is no such metric.
func (s *Summary) Format(name string, digits int) string {
	i := s.indexOf(name)
	if i < 0 {
		return ""
	}
	metric := &s.Metrics[i]
	if metric.Value == nil {
		return metric.Text
	}

	value := *metric.Value
	if value == float64(int64(value)) {
		return strconv.FormatInt(int64(value), 10)
	}
	return strconv.FormatFloat(value, 'g', digits, 64)
}

func (s *Summary) indexOf(name string) int {
	return slices.IndexFunc(s.Metrics, func(m Metric) bool { return m.Name == name })
}

// Merge adds the summary of another metrics file to s. If both have a metric, the one from second wins, except that the
// existing curve is kept if second has none. New metrics beyond MaxMetrics are dropped.
func (s *Summary) Merge(second Summary) {
	for _, m := range second.Metrics {
		i := s.indexOf(m.Name)
		exists := i >= 0
		switch {
		case exists && m.Curve == nil:
			s.Metrics[i].Value = m.Value
			s.Metrics[i].Text = m.Text
		case exists:
			s.Metrics[i] = m
		case len(s.Metrics) < MaxMetrics:
			s.Metrics = append(s.Metrics, m)
		}
	}
	s.AddProblem(second.Problem)
}

// AddProblem appends problem to s.Problem, separated by a semicolon.
func (s *Summary) AddProblem(problem string) {
	if s.Problem != "" && problem != "" {
		s.Problem += "; "
	}
	s.Problem += problem
}

// Names returns up to MaxMetrics distinct metric names from the reports, in order of first appearance.
func Names(reports []Report) (names []string) {
	seen := map[string]bool{}
	for i := range reports {
		for _, m := range reports[i].Metrics {
			if !seen[m.Name] && len(names) < MaxMetrics {
				seen[m.Name] = true
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// ByInstance returns the reports' summaries, keyed by instance ID.
func ByInstance(reports []Report) map[string]Summary {
	summaries := make(map[string]Summary, len(reports))
	for i := range reports {
		summaries[reports[i].Instance] = reports[i].Summary
	}
	return summaries
}
