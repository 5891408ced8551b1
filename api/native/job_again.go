package native

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/api"
	"berth/api/images"
	"berth/cluster/transfer"
	"berth/model"
	"berth/model/sealedenv"
	"berth/model/setupcache"
	"berth/state"
)

// This file resubmits a job: it creates a new job, the copy, from an existing one, the original. The original can be a
// single job, an array (a set of tasks that differ only in their parameters), or a gang (a job with several containers,
// called ranks). It may belong to someone else, so the copy doesn't inherit every setting.

type againInput struct {
	InstanceTarget
	Body model.AgainRequest
}

// IsDryRun keeps a denied dry run out of the audit log.
func (in *againInput) IsDryRun() bool { return in.Body.DryRun }

func registerJobAgain(r *api.Router) {
	api.AddObject(r, "GET /instances/{id}/source", "get-job-source",
		"Get the image, command and code for a job or array", api.WithTarget(getSource))
	api.AddObject(r, "POST /instances/{id}/again", "submit-job-again",
		"Resubmit a job or array with the same image, code and settings. "+
			"The original is unchanged", submitAgain, api.ReturnCreated)
}

// submitAgain creates a new job as a copy of an existing job, with the changes in the request.
func submitAgain(ctx context.Context, v *api.View, in *againInput) (*model.Instance, error) {
	// A retry with the same Idempotency-Key gets the job from the first request.
	requested := &model.Instance{Name: in.Body.Name, Kind: model.KindJob}
	if replayed, err := replayedInstance(ctx, v, requested); replayed != nil || err != nil {
		return replayed, err
	}

	job, err := v.FindOwnInstance(in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	if job.Array != "" && in.Body.JobArray != nil {
		return nil, model.InvalidField("job_array", "%s is a task in an array; specify the array instead", job.Name)
	}

	if err := checkTaskEnvKnown(v, job); err != nil {
		return nil, err
	}

	part := job
	job = originalOf(v, part)
	if err := checkRepeatable(ctx, v, job); err != nil {
		return nil, err
	}
	if in.Body.Image != "" && (setupcache.IsImage(job.Spec.Image) || setupcache.IsImage(in.Body.Image)) {
		return nil, model.InvalidField("image", "can't be changed from or to an image that a setup builds").
			Advise("Change the image in berth.yaml, and submit the job again with `berth run`")
	}
	if err := checkGPUOptions(&in.Body.Resources, &job.Resources); err != nil {
		return nil, err
	}
	job.Spec.Env, err = sealedenv.OpenForTask(v.Service.Cluster, job.Spec.Env, v.Instance(part.Array), part)
	if err != nil {
		return nil, err
	}
	in.Body.JobArray, err = in.Body.JobArray.WithoutRanges()
	if err != nil {
		return nil, err
	}

	cmd := againCommand(job, &in.Body)
	dropUninheritedSettings(v, job, cmd)
	if err := applyRequestedAccess(job, cmd, &in.Body); err != nil {
		return nil, err
	}
	cmd.Spec.Env = v.SealEnv(sealedenv.Owner{Workspace: job.Workspace, User: v.Caller.User}, cmd.Spec.Env)

	// If the changes make the default idle timeout apply, for example by adding GPUs, the copy gets it.
	wasExempt := !job.Spec.GetsDefaultIdleTimeout(job.Kind, job.Resources.GPUCount)
	if wasExempt && cmd.Spec.IdleTimeout == 0 && cmd.Spec.GetsDefaultIdleTimeout(cmd.Kind, cmd.Resources.GPUCount) {
		cmd.Spec.IdleTimeout = v.Workspace(job.Workspace).DefaultIdleTimeout
	}

	// The scope is the repository in which the copy's name is looked up. Use the caller's current repository if there
	// is one, and otherwise the original's.
	cmd.LocalFolder.Scope = cmp.Or(v.NameScope, cmd.LocalFolder.Scope)
	cmd.Name = cmp.Or(in.Body.Name, nextJobName(v, job))
	if in.Body.Image == "" {
		cmd.Spec.ImageDigest, err = images.PinAgain(ctx, v, job)
	} else {
		cmd.Spec.ImageDigest, err = images.Pin(ctx, v, job.Workspace, v.Caller.User, in.Body.Image)
	}
	if err != nil {
		return nil, err
	}

	if in.Body.DryRun {
		return planInstance(ctx, v, cmd, "" /* replaced */)
	}
	return proposeInstance(ctx, v, cmd)
}

// originalOf returns a job as it was submitted. Given a rank, it returns the whole gang. Given an array's task, it
// returns a standalone job with the task's parameter values, and the settings that the task ran with.
func originalOf(v *api.View, job *model.Instance) *model.Instance {
	if gang := v.Instance(job.Group); gang != nil {
		job = gang
	}

	original := *job
	if array := v.Instance(job.Array); array != nil {
		original = *array
		original.Name = job.Name
		original.Spec = array.TaskSpec(array.JobArray.ValuesOf(job.ID))
		original.JobArray = nil
		original.Budget = nil

		// The array's settings may have been changed since, to retry other tasks.
		if _, run := latestRunOf(v, job); run != nil && !run.Times.Running.IsZero() {
			ran := original.AsStartedIn(run)
			original.Spec = ran.Spec
			original.Spec.ImageDigest = run.Spec.ImageDigest
			original.Resources = ran.Resources
		}
	}
	original.Spec.Upload = cmp.Or(original.Spec.Upload, original.Code)
	return &original
}

// checkTaskEnvKnown returns an error if job is a task, or a rank of one, that ran with variables that are no longer known.
func checkTaskEnvKnown(v *api.View, job *model.Instance) error {
	array := v.Instance(job.Array)
	_, run := latestRunOf(v, job)
	if array == nil || run == nil || !array.EnvChanges.HidesEnvOf(run) {
		return nil
	}
	return model.Errorf(model.CodeConflict,
		"can't rerun %s as it ran: the environment variables of %s were changed afterward", job.Name, array.Name).
		Advise("To use the current ones, run `berth run --like %s`, and choose the task's values with --sweep or --array",
			array.Name)
}

// getSource returns a job's image, command and code. A caller who neither owns the job nor manages its workspace sees
// only the image.
func getSource(_ context.Context, v *api.View, job *model.Instance, _ *instanceInput) (*model.JobSource, error) {
	spec := originalOf(v, job).Spec
	if v.CheckOwner(job) != nil {
		return &model.JobSource{Image: spec.Image}, nil
	}

	return &model.JobSource{
		Image:       spec.Image,
		Entrypoint:  spec.Entrypoint,
		Command:     spec.Command,
		Code:        spec.Upload,
		ImageDigest: spec.ImageDigest,
		Provenance:  spec.Provenance,
	}, nil
}

// checkRepeatable returns an error if the caller can't resubmit a job, either because its code is gone or because it's
// someone else's job and uses secrets or SSH keys. A copy of such a job would either receive the other user's secret
// variables, or hand the caller's stored secrets to the other user's code.
func checkRepeatable(ctx context.Context, v *api.View, job *model.Instance) error {
	if job.Kind != model.KindJob {
		return model.Errorf(model.CodeConflict, "%s isn't a job", job.Name).
			Advise("To restart it: `berth restart %s`", job.Name)
	}

	sshKeys, _ := job.Spec.SplitSSHKeys()
	usesCredentials := len(job.Secrets) > 0 || len(job.Spec.Secrets) > 0 || len(sshKeys) > 0 ||
		sealedenv.HasSecrets(job.Spec.Env)
	if job.Owner != v.Caller.User && usesCredentials {
		return model.Errorf(model.CodeDenied,
			"only %s can resubmit %s because it uses their secrets or SSH keys", job.Owner, job.Name)
	}

	code := job.Spec.Upload
	if code == nil {
		return nil
	}
	if code.ID == "" { // transferring a job to another user clears the upload's ID
		return model.Errorf(model.CodeConflict,
			"can't resubmit %s: its code was uploaded by the previous owner", job.Name).
			Advise("To rerun it with the files on its volume: `berth start %s`", job.Name)
	}

	err := transfer.CheckUpload(ctx, v.Service.Cluster, code)
	if model.CodeOf(err) == model.CodeNotFound {
		return model.Errorf(model.CodeConflict, "the uploaded code for %s is no longer available", job.Name).
			Advise("Submit a new job from your directory, or rerun this one with the files on its volume: `berth start %s`",
				job.Name)
	}
	return err
}

// againCommand returns the Raft command that creates a copy of a job. The caller must still set the copy's name. The
// copy gets its own volume, and has no dependencies and no deletion time.
func againCommand(job *model.Instance, req *model.AgainRequest) *state.CreateInstance {
	cmd := &state.CreateInstance{
		Workspace:          job.Workspace,
		Project:            job.Project,
		Description:        job.Description,
		Template:           job.Template,
		Secrets:            job.Secrets,
		Resources:          job.Resources,
		Kind:               job.Kind,
		Spec:               job.Spec,
		Policies:           job.Policies,
		JobArray:           req.JobArray,
		Budget:             job.Budget,
		Start:              true,
		Ranks:              make([]string, job.Size),
		HasLauncher:        job.HasLauncher,
		HasDefaultFailover: job.HasDefaultFailover,
		LocalFolder:        job.LocalFolder,
	}

	// Apply the changes in the request.
	cmd.Spec.FreshRoot = false
	if count := req.Resources.GPUCount; count != nil && *count != 1 {
		cmd.Resources.GPUFraction = 0 // only a single GPU can be shared
	}

	model.Overlay(&cmd.Resources, &req.Resources)
	if cmd.Resources.GPUCount == 0 {
		cmd.Spec.IdleTimeout = 0
	}
	if req.JobArray == nil && job.JobArray != nil {
		cmd.JobArray = &job.JobArray.ArraySpec
	}
	if req.Budget.Set {
		cmd.Budget = req.Budget.Value
	}

	cmd.Template.Variables = maps.Clone(job.Template.Variables)
	if len(req.Command) > 0 {
		cmd.Spec.Command = req.Command
		delete(cmd.Template.Variables, "command") // it holds the old command
	}
	if req.Image != "" {
		cmd.Spec.Image = req.Image
		delete(cmd.Template.Variables, "image")
	}
	return cmd
}

// dropUninheritedSettings removes the settings that a copy of a job must not inherit.
func dropUninheritedSettings(v *api.View, original *model.Instance, cmd *state.CreateInstance) {
	// Someone else's code must not call the API on the caller's behalf.
	sameOwner := original.Owner == v.Caller.User
	if !sameOwner {
		cmd.Spec.API = ""
	}

	// The copy is private. Whoever shared the original chose to show that job, and making it private again wouldn't
	// reach its copies. The workspace's default doesn't apply either, because the original may have opted out of it.
	cmd.ResultsAccess = model.ResultsOwner
	cmd.Spec.WebAccess = model.WebOwner
	cmd.Spec.Ports = slices.Clone(original.Spec.Ports)
	for i := range cmd.Spec.Ports {
		cmd.Spec.Ports[i].Publish = false
	}

	// Whoever submitted the original chose its cache and repository. If that was another user or another container,
	// drop both, because their choice must not decide which of the caller's caches the copy uses.
	sameSubmitter := sameOwner && original.Parent == v.Caller.Instance
	if !sameSubmitter {
		cmd.Spec.Cache = ""
		cmd.LocalFolder = model.LocalFolder{}
	}

	// Drop expired or revoked SSH keys, which would otherwise become valid again in the new job.
	if original.SSHKeyRestrictions.HasExpired(v.Now()) {
		_, cmd.Spec.Env = cmd.Spec.SplitSSHKeys()
	}

	// Only a cluster admin can grant a priority above 0, and the grant is for a single job.
	if v.RoleOf(v.Caller.StateCaller(), original.Workspace) != model.RoleClusterAdmin {
		cmd.Priority = min(cmd.Priority, 0)
	}
}

// applyRequestedAccess shares the copy of a job, which is private so far, as far as the request asks for that.
func applyRequestedAccess(original *model.Instance, cmd *state.CreateInstance, req *model.AgainRequest) error {
	ports, err := original.PortsWithAccess(req.PortAccess)
	if err != nil {
		return err
	}

	model.Overlay(&cmd.Spec, &model.Spec{WebAccess: req.WebAccess, Ports: ports})
	model.Overlay(&cmd.Policies, &model.PolicyRequest{ResultsAccess: req.ResultsAccess})
	cmd.WebUsers = req.WebUsers
	cmd.SharesCollected = req.ResultsAccess == model.ResultsMembers
	return nil
}

// nextJobName returns a name for the copy of a job: the first one of NAME-2, NAME-3 and so on that's free. A gang tries
// NAME-again first, and the array task NAME_7 tries NAME-7 first.
func nextJobName(v *api.View, job *model.Instance) string {
	// Only the caller's own instances count. A caller inside a container also has its own scope for names, so that the
	// chosen name doesn't depend on what the other tasks or ranks have submitted.
	isOwn := func(i *model.Instance) bool {
		inScope := v.Caller.NameScope == "" || i.LocalFolder.Scope == v.Caller.NameScope
		return i.Owner == v.Caller.User && inScope
	}
	isUsed := func(name string) bool {
		return slices.ContainsFunc(v.InstancesNamed(job.Workspace, name), isOwn)
	}
	// A gang also needs the name of its first rank.
	isTaken := func(name string) bool {
		return isUsed(name) || (job.Size > 0 && isUsed(name+"-0"))
	}

	// A gang or a task first tries a name without a new number.
	base := strings.ReplaceAll(job.Name, "_", "-")
	if job.IsGang() {
		base += "-again" // NAME-2 could be one of its ranks
	}
	isGangOrTask := base != job.Name
	if isGangOrTask && !isTaken(base) && len(base) <= maxBaseName {
		return base
	}

	// For any other job, the copy of NAME-2 is NAME-3 rather than NAME-2-2, provided that NAME exists.
	stem, numbered := strings.CutSuffix(strings.TrimRight(base, "0123456789"), "-")
	if !isGangOrTask && numbered && isTaken(stem) {
		base = stem
	}

	for n := 2; ; n++ {
		name := fmt.Sprintf("%.*s-%d", maxBaseName, base, n)
		if !isTaken(name) {
			return name
		}
	}
}

// maxBaseName limits the length of a copy's base name, to leave space for its number and for a task or rank number.
const maxBaseName = 50
