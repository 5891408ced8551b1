package native

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/runtime/jobmetrics"
	"berth/state"
)

// instanceFiles says where the files of an instance are: in its running container, or on its disk. The disk, also
// called volume, is a file on one node that keeps the instance's data between runs.
type instanceFiles struct {
	objectID string // id of the instance or volume whose owner may copy the files
	agent    model.NodeService
	run      string
	disk     *model.StoredDisk // nil: the container of the run is running
}

// open returns the id to pass to the agent's CopyFrom, CopyTo and ListFiles. For a running container, this is the id of
// the run. Otherwise the agent starts a short-lived helper container with the disk.
func (f *instanceFiles) open(ctx context.Context) (id string, err error) {
	if f.disk == nil {
		return f.run, nil
	}
	return f.agent.OpenDisk(ctx, *f.disk)
}

// findFiles finds the files of an instance that the caller may read and write.
func findFiles(ctx context.Context, v *api.View, in *filesInput) (*instanceFiles, error) {
	if !path.IsAbs(in.Path) || strings.ContainsRune(in.Path, 0) {
		return nil, model.InvalidField("path", "%q must be an absolute path", in.Path)
	}
	inst, err := v.FindOwnInstance(in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	if inst, err = waitForStop(ctx, v, inst); err != nil {
		return nil, err
	}
	if run := v.Run(inst.Run); run == nil || !run.Phase.IsActive() {
		return findFilesOnDisk(v, inst)
	}
	run, agent, err := FindContainer(v, inst)
	if err != nil {
		return nil, err
	}
	return &instanceFiles{objectID: inst.ID, agent: agent, run: run.ID}, nil
}

// maxStopWait is longer than the usual grace period of a process.
const maxStopWait = 45 * time.Second

// waitForStop waits for a stopping instance with a disk, because the end of its container would interrupt a copy. If
// the container still runs after maxStopWait, waitForStop returns without an error, and the copy uses that container.
func waitForStop(ctx context.Context, v *api.View, inst *model.Instance) (*model.Instance, error) {
	waiting, cancel := context.WithTimeout(ctx, maxStopWait)
	defer cancel()
	for isStopping(v, inst) && v.Wait(waiting, state.TopicRuns) == nil {
		v.Refresh()
		var err error
		if inst, err = v.FindOwnInstance(inst.ID, ""); err != nil {
			return nil, err
		}
	}
	return inst, nil
}

func isStopping(v *api.View, inst *model.Instance) bool {
	run, volume := v.Run(inst.Run), v.Volume(inst.Volume)
	return run != nil && run.Phase.IsActive() && run.Desired == model.RunDesiredStopped && volume != nil && volume.OnDisk
}

// findFilesOnDisk finds the files of an instance without an active run. The instance may wait for its next run.
func findFilesOnDisk(v *api.View, inst *model.Instance) (*instanceFiles, error) {
	switch volume := v.Volume(inst.Volume); {
	case volume != nil && volume.MayHaveData():
		return findStoredFiles(v, volume, runToShow(v, inst, volume))
	case inst.JobArray != nil:
		return nil, inst.NoContainerError("berth ls %s:")
	case inst.Status == model.StatusPending:
		return nil, model.Errorf(model.CodeConflict, "instance %s has no files yet, since it waits: berth explain %[1]s says for what", inst.Name)
	case inst.Array != "":
		return nil, model.Errorf(model.CodeConflict, "%s has kept no files except for its results, if any: berth job results %[1]s gets them", inst.Name)
	}
	return nil, model.Errorf(model.CodeConflict,
		"instance %s has no files, it is %s: only the disk of a template with a data directory is kept when a run ends. berth instance start %s starts it",
		inst.Name, strings.ToLower(string(inst.Status)), inst.Name)
}

// runToShow returns the run with whose image the files of an instance are shown: the last run on the volume. If that run
// or its replaced image is gone, the result stands for the next run.
func runToShow(v *api.View, inst *model.Instance, volume *model.Volume) *model.Run {
	last, node := lastRunOn(v, volume), v.Node(volume.Node)
	if last == nil || node == nil {
		return &model.Run{Kind: inst.Kind, Spec: inst.Spec}
	}
	shown := *last
	if !slices.ContainsFunc(node.Images, func(i model.NodeImage) bool { return i.Digest == last.Spec.ImageDigest }) {
		shown.Spec.Image, shown.Spec.ImageDigest = inst.Spec.Image, inst.Spec.ImageDigest
	}
	return &shown
}

// lastRunOn returns the latest run that has used a volume, or nil. The instance of the volume may be
// deleted.
func lastRunOn(v *api.View, volume *model.Volume) (last *model.Run) {
	// Runs yields the runs from an id on, oldest first. A volume has the id of its first run, so the scan starts there.
	for run := range v.Runs(volume.Workspace, volume.ID) {
		if run.Volume == volume.ID {
			last = run
		}
	}
	return last
}

// findStoredFiles returns the files on a volume that no run uses. last is the latest run that has used the volume.
func findStoredFiles(v *api.View, volume *model.Volume, last *model.Run) (*instanceFiles, error) {
	switch {
	case volume.IsLost():
		return nil, model.Errorf(model.CodeConflict, "the disk of instance %s is lost: %s", volume.Name, volume.Message)
	case volume.Purging:
		return nil, model.Errorf(model.CodeConflict, "the disk of instance %s is being deleted", volume.Name)
	}
	image, err := images.Source(v, last.Spec.Image)
	if err != nil && last.Kind != model.KindJob { // the disk of a job needs no image
		return nil, err
	}
	image.Digest = last.Spec.ImageDigest
	agent, err := v.Service.Cluster.Node(volume.Node)
	if err != nil {
		return nil, err
	}
	owner := strings.TrimPrefix(volume.Owner, model.FormerUserPrefix) // nodes store private images under the original name
	return &instanceFiles{objectID: volume.ID, agent: agent, run: last.ID, disk: &model.StoredDisk{
		Volume: volume.ID, SizeMiB: volume.SizeMiB, Workspace: volume.Workspace, Owner: owner, LimitOwner: v.LimitOwner(volume.Workspace),
		Instance: volume.Instance, Name: volume.Name, Image: image, VolumePath: last.Spec.VolumePath, Run: last.ID,
		IsOfJob: last.Kind == model.KindJob,
	}}, nil
}

type runResultsInput struct {
	ID string `path:"id"`
	api.RawConnection
}

func getResults(ctx context.Context, v *api.View, in *runResultsInput) (*huma.StreamResponse, error) {
	files, err := findResults(v, in.ID)
	if err != nil {
		return nil, err
	}
	return streamFiles(ctx, v, &in.RawConnection, files, "")
}

// findResults finds the directory $BERTH_RESULTS on the volume of a run, which all attempts share. The permission is
// checked against the volume and not the instance, because the instance may be deleted.
func findResults(v *api.View, id string) (*instanceFiles, error) {
	run, err := v.FindRun(id)
	if volume := v.Volume(id); err != nil && volume != nil && v.CanSee(volume.Workspace) && isOfJob(v, volume) {
		run = &model.Run{Kind: model.KindJob, Volume: id} // the volume has the id of its first run, and has outlived that run
	} else if err != nil {
		return nil, err
	}
	volume := v.Volume(run.Volume)
	if run.Array != "" && (volume == nil || volume.Purging) {
		return nil, model.Errorf(model.CodeNotFound, "the run has no results: it has written no file to $BERTH_RESULTS, or the results were deleted")
	}
	if volume == nil {
		return nil, model.Errorf(model.CodeNotFound, "the run has no results: it has no disk, or its disk was deleted")
	}
	if err := v.CheckOwner(volume); err != nil {
		return nil, err
	}
	last := cmp.Or(lastRunOn(v, volume), run)
	switch {
	case !last.Phase.IsActive():
		return findStoredFiles(v, volume, last)
	case last.Phase.CanBecome(model.PhaseRunning):
		return nil, model.Errorf(model.CodeConflict, "attempt %d is %s, and has the disk with the results: try again when it runs", last.Attempt, last.Phase)
	}
	agent, err := v.Service.Cluster.Node(last.Node)
	return &instanceFiles{objectID: volume.ID, agent: agent, run: last.ID}, err
}

func isOfJob(v *api.View, volume *model.Volume) bool {
	inst := v.Instance(volume.Instance)
	return volume.Job != "" || inst != nil && inst.Kind == model.KindJob
}

// checkOutputRetained fails when the output of a run was deleted after its retention time.
func checkOutputRetained(run *model.Run) error {
	if run.Log != model.LogDeleting && run.Log != model.LogDeleted {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the output of the run was deleted on %s, at the end of its retention", run.LogExpiresAt.UTC().Format(model.TimeLayout))
}

type metricsInput struct {
	InstanceTarget
	api.Paging
	Curve string `query:"curve" maxLength:"256" doc:"name of the metric whose curves are wanted; * (not for arrays): all curves, and the files"`
}

// listMetrics returns a report for the latest run of a job, or for the latest run of each member of an array or a gang.
func listMetrics(ctx context.Context, v *api.View, inst *model.Instance, in *metricsInput) (*api.PageResponse[jobmetrics.Report], error) {
	if err := v.CheckOwner(inst); err != nil {
		return nil, err
	}
	jobs := slices.Values([]*model.Instance{inst})
	if inst.HasMembers() {
		if in.Curve == jobmetrics.Everything && !inst.IsGang() {
			return nil, model.InvalidField("curve", "%s is an array: name one metric, or ask for one member", inst.Name)
		}
		jobs = state.MembersOf(v, inst)
	}
	reports := func(yield func(*jobmetrics.Report) bool) {
		for job := range jobs {
			if report := newReport(v, job); report != nil && !yield(report) {
				return
			}
		}
	}
	page, err := api.Paginate(v, "metrics"+inst.ID, &in.Paging, reports, func(r *jobmetrics.Report) string { return memberKey(r.Name) })
	if err == nil {
		fillReports(ctx, v, page.Body.Items, in.Curve)
	}
	return page, err
}

// newReport returns a report with only the names; nil: the job has no run on a node. If the latest run waits, or has
// ended without a start, the report is about the run before.
func newReport(v *api.View, job *model.Instance) *jobmetrics.Report {
	run := v.Run(job.Run)
	for run != nil && !run.Phase.IsActive() && run.Times.Starting.IsZero() && run.ExitCode == nil {
		run = v.Run(run.Replaces)
	}
	if run == nil || run.Node == "" {
		return nil
	}
	return &jobmetrics.Report{Instance: job.ID, Name: job.Name, Summary: jobmetrics.Summary{Run: run.ID}}
}

// metricsTimeout limits the wait for all answers of a node.
const metricsTimeout = 15 * time.Second

// fillReports asks all nodes concurrently for the summaries of their runs. If a summary is unavailable, the report says why.
func fillReports(ctx context.Context, v *api.View, reports []*jobmetrics.Report, curve string) {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	byNode := map[string]map[string]*jobmetrics.Report{}
	for _, report := range reports {
		run := v.Run(report.Run)
		if checkOutputRetained(run) != nil {
			report.Problem = "the metrics were deleted with the log, at the end of the retention"
			continue
		}
		if byNode[run.Node] == nil {
			byNode[run.Node] = map[string]*jobmetrics.Report{}
		}
		byNode[run.Node][run.ID] = report
	}
	var requests sync.WaitGroup
	for id, ofNode := range byNode {
		problem := "the host with the results was removed from the cluster"
		if node := v.Node(id); node != nil {
			problem = "host " + node.Name + " doesn't answer: the metrics return with the host"
		}
		agent, err := v.Service.Cluster.Node(id)
		requests.Go(func() {
			for runs := range slices.Chunk(slices.Sorted(maps.Keys(ofNode)), jobmetrics.MaxRuns) {
				if err == nil {
					err = askForMetrics(ctx, agent, jobmetrics.Request{Runs: runs, Curve: curve}, ofNode)
				}
				for i := 0; err != nil && i < len(runs); i++ {
					ofNode[runs[i]].Problem = problem
				}
			}
		})
	}
	requests.Wait()
}

// askForMetrics fills the reports of one node, by run. The node can't report about the runs of other nodes.
func askForMetrics(ctx context.Context, agent model.NodeService, request jobmetrics.Request, reports map[string]*jobmetrics.Report) error {
	summaries, err := agent.RunMetrics(ctx, request)
	for _, summary := range summaries {
		if report := reports[summary.Run]; report != nil {
			report.Summary = summary
		}
	}
	return err
}
