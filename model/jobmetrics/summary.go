// Package jobmetrics defines the summary of the metrics, such as loss or accuracy, that a job writes to its metrics
// file or its training framework's logs. A summary has each metric's last value and a downsampled curve of its history.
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
	MaxRestarts       = 20   // restarts marked on one curve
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
	FileCount    int  `json:"file_count,omitempty" doc:"number of entries in $BERTH_RESULTS (capped at 1000)"`
	HasCollected bool `json:"has_collected,omitempty" doc:"whether the results include files collected from the working directory"`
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

	SharedName string `json:"shared_name,omitempty" doc:"the name that the job logged, if several of its runs (such as folds) or directories have it; don't rank jobs by that name"`

	IsPrivate bool `json:"private,omitempty" doc:"whether the value is from a file outside the job's results"`
}

// Curve holds up to MaxPoints values of a metric, including the first, the last and all spikes (see Downsample).
type Curve struct {
	Axis   string     `json:"axis,omitempty" doc:"key used for steps, e.g. step or epoch; if omitted, values are numbered sequentially"`
	Steps  []float64  `json:"steps" doc:"step values, ascending"`
	Values []*float64 `json:"values" doc:"one value per step; null for NaN or infinity"`

	Restarts  []float64 `json:"restarts,omitempty" doc:"the step of the first value logged after each of the job's latest restarts"`
	IsPrivate bool      `json:"private,omitempty" doc:"whether any value is from a file outside the job's results"`
}

// Report is the summary of the latest run of a job or array task.
type Report struct {
	Instance string `json:"instance"`
	Name     string `json:"name"`
	Summary
	IsNodeSilent bool `json:"node_silent,omitempty" doc:"whether the node that stores the metrics isn't responding; if so, retry later"`
	IsMissing    bool `json:"missing,omitempty" doc:"whether the run's metrics couldn't be read, so comparisons may be incomplete"`

	StartedOverAfter string `json:"started_over_after,omitempty" doc:"how far training had come before this run started it over, e.g. step 700"`
}

// MayHaveFiles reports whether the run left results, or whether that's unknown because its report couldn't be read.
func (r *Report) MayHaveFiles() bool { return r.FileCount > 0 || r.IsMissing }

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
			m.Curve = m.Curve.Downsampled(MaxComparedPoints)
		} else {
			m.Curve = nil
		}
	}
	return s
}

// WithoutPrivate returns a copy of the summary without its private metrics and curves, and reports whether it had any.
func (s Summary) WithoutPrivate() (public Summary, hadPrivate bool) {
	public = s
	public.Metrics = nil
	for _, m := range s.Metrics {
		if m.IsPrivate {
			hadPrivate = true
			continue
		}
		if m.Curve != nil && m.Curve.IsPrivate {
			hadPrivate = true
			m.Curve = nil
		}
		public.Metrics = append(public.Metrics, m)
	}
	return public, hadPrivate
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
