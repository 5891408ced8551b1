package metricsfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"

	"berth/internal/durablefile"
	"berth/model/jobmetrics"
)

// Suffix is appended to the path of a run's log to get the path of its saved metrics summary. A run is one execution
// of a job's container.
const Suffix = ".metrics"

// A saved summary has one JSON value per line, so that Load can decode only what a request needs. These are the line
// numbers, counting from 0.
const (
	summaryLine    = 0 // the last value of each metric
	filesLine      = 1 // the result files
	firstCurveLine = 2 // from here on, one line per metric with its curve (its values over time)
)

// Save durably writes the summary of a run's metrics to a file.
func Save(path string, s jobmetrics.Summary) error {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)

	// WithCurve keeps only the named metric's curve. No metric has an empty name, so this leaves out every curve.
	if err := encoder.Encode(s.WithCurve("")); err != nil {
		return err
	}
	if err := encoder.Encode(s.Files); err != nil {
		return err
	}
	for _, m := range s.Metrics {
		if err := encoder.Encode(m.Curve); err != nil {
			return err
		}
	}

	return durablefile.Write(path, text.Bytes())
}

// Load reads a summary written by Save. The result has the last value of every metric, but the curve of only the metric
// named curveName. If curveName is jobmetrics.Everything, the result has all curves and the list of result files.
func Load(path, curveName string) (s jobmetrics.Summary, err error) {
	text, err := os.ReadFile(path) // #nosec G304 -- a file of the agent
	if err != nil {
		return s, err
	}

	text = bytes.TrimSuffix(text, []byte("\n"))
	lines := bytes.Split(text, []byte("\n"))
	err = json.Unmarshal(lines[summaryLine], &s)
	if err != nil || len(lines) != firstCurveLine+len(s.Metrics) {
		return jobmetrics.Summary{}, errors.New("saved summary is corrupt")
	}

	// Decode as much as possible, even if one of the lines is damaged.
	everything := curveName == jobmetrics.Everything
	if everything {
		err = json.Unmarshal(lines[filesLine], &s.Files)
	}
	for i := range s.Metrics {
		m := &s.Metrics[i]
		if everything || curveName == m.Name {
			err = errors.Join(err, json.Unmarshal(lines[firstCurveLine+i], &m.Curve))
		}
	}
	return s.WithCurve(curveName), err
}
