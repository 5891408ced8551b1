package results

import (
	"slices"
	"strings"

	"berth/model/jobmetrics"
	"berth/runtime/outputs"
)

// AddOutputs adds a running job's outputs to the list of files in its summary. Outputs are the files outside
// $BERTH_RESULTS that will become results when the job ends. volume is where the job's volume is mounted.
func AddOutputs(s *jobmetrics.Summary, volume string) {
	preview, _ := outputs.ReadPreview(volume) // any error is logged when the results are downloaded
	if preview == nil || len(preview.Top) == 0 {
		return
	}

	s.HasCollected = s.HasCollected || preview.Collected
	for _, info := range preview.Top {
		file := resultFile(info)
		isListed := slices.ContainsFunc(s.Files, func(f jobmetrics.ResultFile) bool { return f.Name == file.Name })
		if !isListed {
			s.Files = append(s.Files, file)
			s.FileCount++
		}
	}

	slices.SortFunc(s.Files, func(a, b jobmetrics.ResultFile) int { return strings.Compare(a.Name, b.Name) })
	s.Files = s.Files[:min(len(s.Files), jobmetrics.MaxFiles)]
	s.FileCount = min(s.FileCount, maxCountedFiles)
}
