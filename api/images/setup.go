package images

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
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

// setupKey is a checksum of everything that a setup job depends on, except its files. The owner and the workspace are
// the image's scope.
func setupKey(v *api.View, job *model.Instance, spec *model.RunSpec) string {
	var parts []string
	for _, variable := range spec.Env {
		// A template's login token or SSH key would keep notebooks and jobs from sharing an image.
		_, generated := job.Secrets[strings.TrimSuffix(strings.TrimPrefix(variable.Value, "${"), "}")]
		if (!generated || !strings.HasPrefix(variable.Value, "${")) && !strings.HasPrefix(variable.Name, "BERTH_") {
			parts = append(parts, fmt.Sprintf("%#v", variable))
		}
	}
	for _, ref := range spec.Secrets {
		secret, _ := v.Secret(job, ref.Name) // a job can't start without it
		parts = append(parts, fmt.Sprint("secret ", ref.Name, " ", ref.EnvName(), " ", cmp.Or(secret, &model.NamedSecret{}).ModifyIndex))
	}
	for _, share := range spec.Shares {
		parts = append(parts, fmt.Sprintf("%#v", share))
	}
	if job.Resources.GPUCount > 0 { // CUDA extensions are compiled for the GPU that's present
		parts = append(parts, "GPU "+job.Resources.GPUType)
	}
	slices.Sort(parts)
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", spec.ImageDigest, spec.Command, parts)))
}

// CachedSetups returns the usable images of earlier setups that match a planned setup job, newest first. Only the
// client can tell whether their files match too. The result is nil for other jobs.
func CachedSetups(v *api.View, job *model.Instance) (found []setupcache.CachedSetup) {
	if !setupcache.IsCommand(job.Spec.Command) {
		return nil
	}
	owner, key := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}, setupKey(v, job, &job.Spec)
	for _, name := range v.SetupImages(owner) {
		_, image := oci.CutScope(name.Reference)
		// A setup's report can lie about its inputs, so only its submitter trusts it.
		trusted := name.SavedBy == v.Caller.Instance || name.Digest == cmp.Or(v.Run(v.Caller.Run), &model.Run{}).Spec.ImageDigest
		if trusted && name.Setup.Key == key && v.CanCopyImage(owner, &model.RunSpec{Image: image, ImageDigest: name.Digest}) {
			found = append(found, setupcache.CachedSetup{Image: image, Observation: name.Setup.Observation})
		}
	}
	return found
}

// saveSetup saves a setup job's image, and evicts older ones to make room. Repeated and concurrent calls get the same
// image.
func saveSetup(ctx context.Context, v *api.View, c Container) (*model.ImageOnNode, error) {
	job, owner := c.Instance, oci.Scope{Workspace: c.Instance.Workspace, Owner: v.Caller.User}
	if job.JobStatus() != model.JobSucceeded || job.Owner != owner.Owner || job.Parent != v.Caller.Instance {
		return nil, model.Errorf(model.CodeConflict, "can't cache %s: it must be your own setup job, and it must have succeeded", job.Name)
	}
	reference, err := oci.ParseReference(setupcache.ImageName(model.Slugify(c.Spec.Image), job.ID))
	if err != nil {
		return nil, err
	}
	report, err := readReport(ctx, c)
	if err != nil {
		return nil, err
	}
	setup, unused := &model.SetupImage{Key: setupKey(v, job, c.Spec), Observation: report.Observation}, unusedSetups(v, owner, job)
	var stranded []string
	defer func() { noteStrandedJobs(ctx, stranded) }()
	for keep := maxUnusedSetups - 1; ; keep = len(unused) / 2 {
		for ; len(unused) > keep; unused = unused[1:] {
			stranded = append(stranded, evict(ctx, v, c.Agent, owner, unused[0])...)
		}
		image, err := save(ctx, v, c, reference, setup, report.Env)
		if !model.IsOutOfImageSpace(err) || len(unused) == 0 {
			return image, err
		}
	}
}

// unusedSetups returns the images of other setups than job that no instance needs, least recently used first. Those
// saved from inside an instance come before all others, so a container can't push out its owner's.
func unusedSetups(v *api.View, owner oci.Scope, job *model.Instance) []*model.ImageName {
	unused := slices.DeleteFunc(v.SetupImages(owner), func(n *model.ImageName) bool {
		return setupcache.JobOf(n.Reference) == job.ID || memdb.First(state.ImageUsers(v, n)) != nil || v.CheckOwner(n) != nil
	})
	slices.SortFunc(unused, func(a, b *model.ImageName) int {
		return cmp.Or(cmp.Compare(len(b.SavedBy), len(a.SavedBy)), a.ExpiresAt.Compare(b.ExpiresAt))
	})
	return unused
}

// evict removes a setup image, unless the state refuses because something needs it. Other nodes delete their copies later.
// It returns the names of the finished jobs that can no longer restart.
func evict(ctx context.Context, v *api.View, agent model.NodeService, owner oci.Scope, name *model.ImageName) (stranded []string) {
	_, image := oci.CutScope(name.Reference)
	removal := setImageNames(owner, []state.NamedImage{{Reference: image}})
	// Not View.Propose, because the request's idempotency key belongs to the save.
	if _, err := v.Service.Cluster.Propose(ctx, removal, v.NewRequestCaller()); err != nil {
		return nil
	}
	_ = agent.RemoveImage(ctx, name.Reference) // this node may not have it
	for job := range v.FinishedJobsOf(name) {
		stranded = append(stranded, job.Name)
	}
	return stranded
}

func noteStrandedJobs(ctx context.Context, jobs []string) {
	if len(jobs) == 0 {
		return
	}
	header := api.RequestOf(ctx).ResponseHeader
	notice := "removed your least recently used setup images to make room, so these finished jobs can no longer be restarted: " + listPaths("", jobs)
	header.Set(model.NoticeHeader, strings.TrimPrefix(header.Get(model.NoticeHeader)+"; "+notice, "; "))
}

// reportBuffer limits what a container can make the server hold.
type reportBuffer struct{ data []byte }

func (b *reportBuffer) Write(p []byte) (int, error) {
	if b.data = append(b.data, p...); len(b.data) > 1<<20 {
		return 0, errors.New("setup report is too large")
	}
	return len(p), nil
}

func readReport(ctx context.Context, c Container) (report setupcache.Report, _ error) {
	container, err := c.Open(ctx)
	if err != nil {
		return report, err
	}
	var packed, text reportBuffer
	if err := c.Agent.CopyFrom(ctx, container, setupcache.ReportPath, &packed); err != nil {
		return report, err
	}
	file, err := archive.OpenSingle(bytes.NewReader(packed.data))
	if err == nil {
		_, err = file.WriteTo(&text)
	}
	if err == nil {
		err = json.Unmarshal(text.data, &report)
	}
	if err != nil {
		return report, model.Errorf(model.CodeConflict, "can't read the report of %s: %v", c.Instance.Name, err)
	}
	return report, nil
}

// checkSetupKept refuses to rerun a finished job whose setup image is gone. Other instances can't lose theirs.
func checkSetupKept(v *api.View, inst *model.Instance) error {
	job := state.JobOf(v, inst)
	if job.EndedAt.IsZero() || !setupcache.IsImage(inst.Spec.Image) || v.IsImportedImage(inst.Spec.ImageDigest, inst.Workspace, inst.Owner) {
		return nil
	}
	source := cmp.Or(job.LocalFolder.Path, "the project directory")
	if p := job.Spec.Provenance; p != nil && p.Commit != "" {
		source += fmt.Sprintf(" (it was at commit %.12s)", p.Commit)
	}
	return model.Errorf(model.CodeConflict, "can't rerun %s: its setup image was removed", inst.Name).
		Advise("To rebuild the image, submit the job again with `berth run` in %s", source).
		Advise("To see its command and settings: `berth get %s`", inst.Name)
}

func newExpiredSetupError() error {
	return model.Errorf(model.CodeConflict, "the setup image has expired or was removed").
		Advise("To rebuild it, use `berth run` or `berth up --recreate` in the project directory")
}
