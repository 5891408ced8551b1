package results

import (
	"slices"
	"strings"

	"berth/model/jobmetrics"
	"berth/runtime/outputs"
)

// AddOutputs adds the outputs of a running job to the files in its summary. volume is where its volume is mounted.
func AddOutputs(s *jobmetrics.Summary, volume string) {
	preview, _ := outputs.ReadPreview(volume) // a download logs the error
	if preview == nil {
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
