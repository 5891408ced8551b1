package jobmetrics

import "slices"

// Choices returns the metrics that name could mean, if a job has logged it in several runs or directories. Jobs must not
// be ranked by such a name. The result is empty if the name is unambiguous.
//
// A job can settle the matter by reporting one value under that name, such as the mean of its folds. The other jobs
// then just haven't reported theirs yet.
func Choices(reports []Report, name string) (choices []string) {
	for i := range reports {
		shared := false
		settled := false
		for _, m := range reports[i].Metrics {
			shared = shared || m.SharedName == name
			settled = settled || (m.Name == name && m.SharedName == "")

			isChoice := m.SharedName == name && m.Name != name
			if isChoice && len(choices) < MaxMetrics && !slices.Contains(choices, m.Name) {
				choices = append(choices, m.Name)
			}
		}
		if shared && settled {
			return nil
		}
	}
	return choices
}
