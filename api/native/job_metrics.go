package native

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"berth/api"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/redact"
	"berth/state"
)

// A job writes its metrics, such as training loss, to its framework's logs or to $BERTH_RESULTS/metrics.json. They
// aren't in the replicated state, so each request gets them from the nodes.

type metricsInput struct {
	InstanceTarget
	api.Paging
	Curve string `query:"curve" maxLength:"256" doc:"metric whose history to return, or * for all metric histories and files (* isn't supported for arrays)"`
}

func registerJobMetrics(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/metrics", "list-metrics",
		"List the metrics of a job or of each array task, from its training logs and $BERTH_RESULTS/metrics.json. Jobs that haven't started are omitted",
		api.WithTarget(listMetrics), api.ReturnsContents)
}

// listMetrics returns a report with the metrics from a job's latest run. For an array, it returns one report per task,
// and for a gang (a job with several containers, called ranks), one per rank.
func listMetrics(
	ctx context.Context, v *api.View, inst *model.Instance, in *metricsInput,
) (*api.PageResponse[jobmetrics.Report], error) {
	if err := v.CheckReader(inst); err != nil {
		return nil, err
	}
	if inst.Kind != model.KindJob {
		return nil, model.NotAJobError(inst.Name)
	}

	jobs := slices.Values([]*model.Instance{inst})
	if inst.HasParts() {
		if in.Curve == jobmetrics.Everything && !inst.IsGang() {
			return nil, model.InvalidField("curve",
				"%s is an array; specify a single metric or a single job", inst.Name)
		}
		jobs = state.PartsOf(v, inst)
	}

	reports := func(yield func(*jobmetrics.Report) bool) {
		for job := range jobs {
			report := newMetricsReport(v, job)
			if report == nil {
				continue
			}
			report.Run = runWithMetrics(v, v.Run(report.Run)).ID
			if !yield(report) {
				return
			}
		}
	}

	// Paginate first, so that only one page of metrics has to be fetched.
	key := func(r *jobmetrics.Report) string { return taskKey(r.Name) }
	page, err := api.Paginate(v, "metrics"+inst.ID, &in.Paging, reports, key)
	if err != nil {
		return nil, err
	}

	fetchMetrics(ctx, v, page.Body.Items, in.Curve)
	if v.CheckOwner(inst) != nil {
		redactMetrics(v, page.Body.Items)
	}
	if !v.CanReadCollected(inst) {
		for _, report := range page.Body.Items {
			hideCollectedFiles(&report.Summary)
		}
	}
	return page, nil
}

// redactMetrics hides secrets in the text of reports, for a reader. If a run's secrets are no longer known, its report
// says so instead of showing any metrics.
func redactMetrics(v *api.View, reports []*jobmetrics.Report) {
	for _, report := range reports {
		if report.IsEmpty() {
			continue
		}

		job := state.InstanceOrTask(v, report.Instance)
		secrets, err := v.SecretsInMetrics(job, v.Run(report.Run))
		if err != nil {
			report.Summary = jobmetrics.Summary{Run: report.Run, Problem: model.ErrorOf(err).Message}
			report.StartedOverAfter = ""
			continue
		}

		// Change only copies, because a node in this process may have returned the summary that it keeps.
		masker := redact.NewMasker(secrets)
		report.Problem = masker.Mask(report.Problem)
		report.Files = slices.Clone(report.Files)
		for i := range report.Files {
			report.Files[i].Name = masker.Mask(report.Files[i].Name)
		}
		report.Metrics = slices.Clone(report.Metrics)
		for i := range report.Metrics {
			m := &report.Metrics[i]
			m.Name = masker.Mask(m.Name)
			m.SharedName = masker.Mask(m.SharedName)
			m.Text = masker.Mask(m.Text)
		}
	}
}

// hideCollectedFiles empties a summary's list of files if it includes any collected ones. Those are files that berth
// took from the job's working directory by itself, so even their names are private.
func hideCollectedFiles(s *jobmetrics.Summary) {
	if s.HasCollected {
		s.Files = nil
		s.FileCount = 0
	}
}

// newMetricsReport returns an empty report that identifies a job and its run, or nil if the job has never run on a
// node. If the latest run is still queued or finished without starting, the report is about an earlier run.
func newMetricsReport(v *api.View, job *model.Instance) *jobmetrics.Report {
	run := v.Run(state.FirstRank(v, job).Run) // rank 0 reports for a gang
	neverStarted := func(r *model.Run) bool {
		return !r.Phase.IsActive() && r.Times.Starting.IsZero() && r.Times.Running.IsZero() && r.ExitCode == nil
	}
	for run != nil && neverStarted(run) {
		run = v.Run(run.Replaces)
	}
	if run == nil || run.Node == "" {
		return nil
	}
	return &jobmetrics.Report{Instance: job.ID, Name: job.Name, Summary: jobmetrics.Summary{Run: run.ID}}
}

// runWithMetrics returns run, or the latest earlier run that had a process if run is still starting. A restarted task
// then keeps its metrics while its image is pulled or its volume is moved.
func runWithMetrics(v *api.View, run *model.Run) *model.Run {
	starting := run.Phase.IsActive() && run.Times.Running.IsZero()
	if !starting {
		return run
	}

	for earlier := v.Run(run.Replaces); earlier != nil; earlier = v.Run(earlier.Replaces) {
		if !earlier.Times.Running.IsZero() || earlier.ExitCode != nil {
			return earlier
		}
	}
	return run
}

// metricsTimeout limits the total time spent waiting for the nodes to return metrics.
const metricsTimeout = 15 * time.Second

// fetchMetrics fills in reports from their runs' nodes, or else from backups. If a run's metrics are unavailable, its
// report says why. curve names the metric whose history to include, if any.
func fetchMetrics(ctx context.Context, v *api.View, reports []*jobmetrics.Report, curve string) {
	fetchMetricsFromNodes(ctx, v, reports, curve)

	var unfilled []*jobmetrics.Report
	for _, report := range reports {
		if report.IsMissing || report.IsEmpty() {
			unfilled = append(unfilled, report)
		}
	}
	fetchSavedMetrics(ctx, v, unfilled, curve)

	for _, report := range reports {
		if run := v.Run(report.Run); run != nil {
			report.StartedOverAfter = run.StartedOverAfter
		}
		hidePrivateMetrics(v, report)
	}
}

// hidePrivateMetrics removes the metrics that the caller can't read. Numbers from the files that berth found by itself
// are as private as those files, since a CSV file with a step column may be somebody's data.
func hidePrivateMetrics(v *api.View, report *jobmetrics.Report) {
	job := state.InstanceOrTask(v, report.Instance)
	if job != nil && v.CanReadCollected(job) {
		return
	}

	public, hadPrivate := report.WithoutPrivate()
	if hadPrivate {
		report.Summary = public
		report.AddProblem("metrics from files outside the job's results are private")
	}
}

// fetchMetricsFromNodes fills in reports by asking their runs' nodes, all at once.
func fetchMetricsFromNodes(ctx context.Context, v *api.View, reports []*jobmetrics.Report, curve string) {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()

	byNode := map[string]map[string]*jobmetrics.Report{} // keyed by node ID, then run ID
	for _, report := range reports {
		run := v.Run(report.Run)
		if CheckOutputRetained(run) != nil {
			report.Problem = "metrics expired and were deleted along with the logs"
			continue
		}
		if byNode[run.Node] == nil {
			byNode[run.Node] = map[string]*jobmetrics.Report{}
		}
		byNode[run.Node][run.ID] = report
	}

	var requests sync.WaitGroup
	for id, byRun := range byNode {
		// Choose the message that this node's reports will show if the request to the node fails.
		problem := "the node that stored the results was removed from the cluster"
		node := v.Node(id)
		if node != nil {
			problem = "node " + node.Name + " isn't responding; metrics are unavailable until it's back"
		}

		agent, connectErr := v.Service.Cluster.Node(id)
		requests.Go(func() {
			// Ask in batches. After the first error, which may be the failure to connect, mark the remaining runs as
			// missing without asking again.
			err := connectErr
			runIDs := slices.Sorted(maps.Keys(byRun))
			for runs := range slices.Chunk(runIDs, jobmetrics.MaxRuns) {
				if err == nil {
					err = askForMetrics(ctx, agent, jobmetrics.Request{Runs: runs, Curve: curve}, byRun)
				}
				if err != nil {
					for _, run := range runs {
						byRun[run].Problem = problem
						byRun[run].IsNodeSilent = node != nil
						byRun[run].IsMissing = true
					}
				}
			}
		})
	}
	requests.Wait()
}

// askForMetrics fills in one node's reports, which are keyed by run ID. It ignores summaries of any other run, so a
// node can't report on other nodes' runs.
func askForMetrics(
	ctx context.Context, agent model.NodeService, request jobmetrics.Request, reports map[string]*jobmetrics.Report,
) error {
	summaries, err := agent.RunMetrics(ctx, request)
	for _, summary := range summaries {
		if report := reports[summary.Run]; report != nil {
			report.Summary = summary
		}
	}
	return err
}
