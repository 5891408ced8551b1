package reports

import "berth/model"

// divide returns the changes that fit into one report, and the rest. Releases, volumes and expired results wait until
// all changes of runs fit, because the cluster ignores the release of a device whose run hasn't ended.
func divide(all model.Report) (next, rest model.Report, isComplete bool) {
	next = all
	next.ProgramErrors, rest.ProgramErrors = cut(all.ProgramErrors) // like Health, these don't wait for the runs
	next.Health, rest.Health = cut(all.Health)
	n := countRuns(all.Runs)
	next.Runs, rest.Runs = all.Runs[:n:n], all.Runs[n:]
	if len(rest.Runs) > 0 {
		rest.Released, rest.Volumes, rest.Expired = all.Released, all.Volumes, all.Expired
		next.Released, next.Volumes, next.Expired = nil, nil, nil
		return next, rest, false
	}
	next.Released, rest.Released = cut(all.Released)
	next.Volumes, rest.Volumes = cut(all.Volumes)
	next.Expired, rest.Expired = cut(all.Expired)
	return next, rest, len(rest.Released)+len(rest.Health)+len(rest.Volumes)+len(rest.Expired)+len(rest.ProgramErrors) == 0
}

// countRuns returns how many of the runs fit into one report.
func countRuns(runs []model.RunReport) int {
	access := 0
	for i := range runs {
		access += len(runs[i].Access)
		if i == model.MaxReportChanges || i > 0 && access > model.MaxPorts {
			return i
		}
	}
	return len(runs)
}

func cut[T any](all []T) (next, rest []T) {
	n := min(len(all), model.MaxReportChanges)
	return all[:n:n], all[n:]
}
