package metricsfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"

	"berth/internal/durablefile"
	"berth/model/jobmetrics"
)

// Suffix is appended to the path of a run's log to get the path of the run's saved summary.
const Suffix = ".metrics"

// Save writes the summary of a run's metrics to a file. The first line has the last value of each metric, the second
// line the result files, and each further line one curve (the values of one metric over time), so that Load decodes only
// the lines that a request needs.
func Save(path string, s jobmetrics.Summary) error {
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	err := errors.Join(lines.Encode(s.WithCurve("")), lines.Encode(s.Files)) // no metric has an empty name
	for _, m := range s.Metrics {
		err = errors.Join(err, lines.Encode(m.Curve))
	}
	if err != nil {
		return err
	}
	return durablefile.Write(path, text.Bytes())
}

// Load reads a summary written by Save. The result has the last value of every metric, and the curve of the metric
// named by curve. If curve is jobmetrics.Everything, it has all curves and the list of result files.
func Load(path, curve string) (s jobmetrics.Summary, err error) {
	text, err := os.ReadFile(path) // #nosec G304 -- a file of the agent
	if err != nil {
		return s, err
	}

	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	if err := json.Unmarshal(lines[0], &s); err != nil || len(lines) != 2+len(s.Metrics) {
		return jobmetrics.Summary{}, errors.New("saved summary is corrupt")
	}

	if curve == jobmetrics.Everything {
		err = json.Unmarshal(lines[1], &s.Files)
	}
	for i := range s.Metrics {
		if m := &s.Metrics[i]; curve == jobmetrics.Everything || curve == m.Name {
			err = errors.Join(err, json.Unmarshal(lines[2+i], &m.Curve))
		}
	}
	return s.WithCurve(curve), err
}
