package images

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/runtime/archive"
	"berth/state"
	"berth/state/memdb"
)

// maxUnusedSetups is how many setup images a member keeps in a workspace, besides those that instances need.
const maxUnusedSetups = 10

// maxPartialSetups is how many images of failed setups a member keeps in a workspace.
const maxPartialSetups = 3

// SaveSetup saves the container of a setup job as an image, and has the state release the instances that wait for it.
// It evicts older setup images to make space. v's caller must be the job's submitter.
//
// It's safe to call again after an interruption, because a node that already has the image just returns it.
func SaveSetup(ctx context.Context, v *api.View, c Container) error {
	// FinishSetup would refuse too, but only after the eviction and the save.
	job := c.Instance
	if err := checkNotArchived(v.Workspace(job.Workspace)); err != nil {
		return err
	}

	report, err := readReport(ctx, c)
	if err != nil {
		return err
	}
	if report.StartOver {
		return ProposeAsLeader(ctx, v, &state.FinishSetup{Job: job.ID, Run: job.Run, StartOver: true})
	}
	if err := checkWorthSaving(v, job, report); err != nil {
		return err
	}

	release, err := admitImport(ctx, v, c.Node, job.Workspace)
	if err != nil {
		return err
	}
	defer release()

	image, notices, err := saveWithEviction(ctx, v, c, report.Env)
	if err != nil {
		return err
	}
	blobs, err := listBlobs(ctx, c.Agent, image.Digest)
	if err != nil {
		return err
	}

	// The dependents can only be placed once the state knows which node has the image.
	if err := awaitImages(ctx, v, c.Node.ID, []model.NodeImage{image}); err != nil {
		return err
	}

	return ProposeAsLeader(ctx, v, &state.FinishSetup{
		Job:    job.ID,
		Run:    job.Run,
		Digest: image.Digest,
		Blobs:  blobs,
		Setup:  describeSetup(&job.Setup, report, notices),
	})
}

// checkWorthSaving returns an error if a setup's image couldn't be trusted.
func checkWorthSaving(v *api.View, job *model.Instance, report *setupcache.Report) error {
	// If the process that was killed was an installer rather than a compiler, a package is half installed.
	run := v.Run(job.Run)
	if run != nil && run.Reason == model.ReasonChildOOM && report.StartingImage.HasLeftovers {
		return model.Errorf(model.CodeConflict, "%s ran out of memory while installing files", job.Name)
	}

	// An update contains its base image, though it doesn't run under that image's digest.
	if job.Setup.IsUpdate() {
		return v.CheckNotWithdrawn(job.Setup.BaseImage, job.Setup.BaseDigest)
	}
	return nil
}

// describeSetup returns the record for a setup's image.
func describeSetup(build *model.SetupBuild, report *setupcache.Report, notices []string) model.SetupImage {
	image := model.SetupImage{Key: build.Key, Observation: report.Observation, Notice: strings.Join(notices, "; ")}
	if build.IsUpdate() {
		image.Key = build.ScopedKey()
	}
	if shared := report.StartingImage.SharedSteps(); shared > 0 && shared <= len(build.Steps) {
		image.Step = build.Steps[shared-1]
	}
	return image
}

// NameBeingSaved returns the stored name of the image that the leader saves for a setup job.
func NameBeingSaved(v *api.View, job *model.Instance) string {
	owner := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	if HasFailedRun(v, job) {
		return owner.StoredName(job.PartialImageName())
	}
	return owner.StoredName(job.SetupImageName())
}

// HasFailedRun reports whether a setup job's commands have failed, so that its image can only be a starting image.
func HasFailedRun(v *api.View, job *model.Instance) bool {
	run := v.Run(job.Run)
	return run != nil && run.Phase == model.PhaseFailed
}

// ProposeAsLeader proposes a command on behalf of the cluster rather than v's caller.
func ProposeAsLeader(ctx context.Context, v *api.View, cmd state.Command) error {
	_, err := v.Service.Cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem, RequestID: api.NewID()})
	return err
}

// saveWithEviction saves a setup's container on its node. Each time the node runs out of space, it evicts half of the
// unused setup images and tries again. notices holds what the user should know about the save.
func saveWithEviction(
	ctx context.Context, v *api.View, c Container, env []string,
) (image model.NodeImage, notices []string, err error) {
	owner := oci.Scope{Workspace: c.Instance.Workspace, Owner: c.Instance.Owner}
	stored := NameBeingSaved(v, c.Instance)

	var saved model.SavedImage
	var stranded []string
	unused := unusedSetups(v, owner)
	keep := maxUnusedSetups - 1 // the new image is unused too
	if HasFailedRun(v, c.Instance) {
		// The remains of a failed setup must not push out an image that jobs can use.
		unused = slices.DeleteFunc(unused, func(n *model.ImageName) bool { return n.Setup.Key != "" })
		keep = maxPartialSetups - 1
	}

	for {
		for len(unused) > keep {
			stranded = append(stranded, evict(ctx, v, c.Agent, owner, unused[0])...)
			unused = unused[1:]
		}

		saved, err = saveOnNode(ctx, v, c, stored, env)
		if !model.IsOutOfImageSpace(err) || len(unused) == 0 {
			break
		}
		keep = len(unused) / 2
	}
	if err != nil {
		return image, nil, err
	}

	if notice := noticeForSave(&saved, c.Spec.DataDir()); notice != "" {
		notices = append(notices, notice)
	}
	if len(stranded) > 0 {
		notices = append(notices, "removed your least recently used setup images to make room, "+
			"so these finished jobs can no longer be restarted: "+listPaths("", stranded))
	}
	return saved.Image, notices, nil
}

// unusedSetups returns the setup images that no instance needs and that the caller can evict, in the order of eviction.
func unusedSetups(v *api.View, owner oci.Scope) []*model.ImageName {
	unused := slices.DeleteFunc(v.SetupImages(owner), func(n *model.ImageName) bool {
		inUse := memdb.First(state.ImageUsers(v, n)) != nil

		// An instance can only evict its own images, so that a container can't push out its owner's.
		fromInside := v.Caller.Instance != ""
		return inUse || (fromInside && n.SavedBy != v.Caller.Instance)
	})

	// Images that were saved for an instance go first, and then the least recently used.
	slices.SortFunc(unused, func(a, b *model.ImageName) int {
		return cmp.Or(cmp.Compare(len(b.SavedBy), len(a.SavedBy)), a.ExpiresAt.Compare(b.ExpiresAt))
	})
	return unused
}

// evict removes a setup image, unless the state refuses because something needs it. Other nodes delete their copies
// later. It returns the names of the finished jobs that can no longer restart.
func evict(
	ctx context.Context, v *api.View, agent model.NodeService, owner oci.Scope, name *model.ImageName,
) (stranded []string) {
	_, image := oci.CutScope(name.Reference)
	removal := setImageNames(owner, []state.NamedImage{{Reference: image}})
	if err := ProposeAsLeader(ctx, v, removal); err != nil {
		return nil
	}
	_ = agent.RemoveImage(ctx, name.Reference) // this node may not have it

	for job := range v.FinishedJobsOf(name) {
		stranded = append(stranded, job.Name)
	}
	return stranded
}

// maxReportBytes limits what a container can make the server hold in memory.
const maxReportBytes = 1 << 20

// reportBuffer is a writer that fails after maxReportBytes.
type reportBuffer struct{ data []byte }

func (b *reportBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxReportBytes {
		return 0, errors.New("setup report is too large")
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// readReport returns the report that a setup left in its container.
func readReport(ctx context.Context, c Container) (*setupcache.Report, error) {
	container, err := c.Open(ctx)
	if err != nil {
		return nil, err
	}

	var packed reportBuffer
	if err := c.Agent.CopyFrom(ctx, container, setupcache.ReportPath, &packed); err != nil {
		return nil, err
	}

	report, err := unpackReport(packed.data)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "can't read the report of %s: %v", c.Instance.Name, err)
	}
	return report, nil
}

// unpackReport parses an archive whose only file is a report.
func unpackReport(packed []byte) (*setupcache.Report, error) {
	file, err := archive.OpenSingle(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}

	var text reportBuffer
	if _, err := file.WriteTo(&text); err != nil {
		return nil, err
	}

	var report setupcache.Report
	return &report, json.Unmarshal(text.data, &report)
}
